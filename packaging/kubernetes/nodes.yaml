apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: drave
spec:
  replicas: 3
  serviceName: drave-nodes
  # The nodes need each other to start.
  podManagementPolicy: Parallel
  # Lets DNS caches forget a pod's old address before the next pod restarts. Kubernetes before 1.34 ignores it for parallel pods.
  minReadySeconds: 45
  selector:
    matchLabels: {app: drave}
  template:
    metadata:
      labels: {app: drave}
    spec:
      # A service named kafka would inject environment variables that look like settings.
      enableServiceLinks: false
      # A controlled shutdown first transfers partition leadership to other nodes.
      terminationGracePeriodSeconds: 60
      # OnRootMismatch avoids changing the ownership of every file on each start.
      securityContext:
        {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: drave}}}
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: drave}}}
      containers:
        - name: drave
          image: drave:latest-static
          envFrom: [{configMapRef: {name: drave}}]
          env:
            # The pod's ordinal index. Requires Kubernetes 1.28 or later.
            - {name: KAFKA_NODE_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_HOST, value: "$(POD_NAME).drave-nodes.$(POD_NAMESPACE).svc"}
            - {name: KAFKA_ADVERTISED_LISTENERS, value: "PLAINTEXT://$(POD_HOST):9092,CONTROLLER://$(POD_HOST):9093"}
          ports: [{name: kafka, containerPort: 9092}, {name: controller, containerPort: 9093}, {name: metrics, containerPort: 9404}]
          readinessProbe: {httpGet: {path: /health/ready, port: metrics}, periodSeconds: 2}
          livenessProbe: {httpGet: {path: /health/live, port: metrics}, periodSeconds: 10, failureThreshold: 6}
          resources:
            requests: {cpu: 500m, memory: 512Mi}
          securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /var/lib/drave}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
---
# Draining Kubernetes nodes evicts only one Drave pod at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: drave
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: drave}
