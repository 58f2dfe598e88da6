# For the Prometheus operator: kubectl apply -f packaging/kubernetes/pod-monitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: drave
spec:
  # The alerts and the dashboard expect the job "drave", and tell clusters apart by drave_cluster.
  jobLabel: app
  selector:
    matchLabels: {app: drave}
  podMetricsEndpoints:
    - port: metrics
      relabelings: [{action: replace, sourceLabels: [__meta_kubernetes_namespace], targetLabel: drave_cluster, replacement: $1/drave}]
