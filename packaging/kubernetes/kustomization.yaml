# kubectl apply -k packaging/kubernetes
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [services.yaml, settings.yaml, nodes.yaml]
images:
  - name: drave
    # The image's name in your registry, such as registry.example.com/drave.
    newName: drave
