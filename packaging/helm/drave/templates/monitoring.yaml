{{- $monitoring := .Values.monitoring }}
{{- if $monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ include "drave.metadata" (list . "") }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  # The alerts and the dashboard expect the job "drave", and tell clusters apart by drave_cluster.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "drave.brokerLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      relabelings: [{action: replace, targetLabel: drave_cluster, replacement: "{{ .Release.Namespace }}/{{ include "drave.name" . }}"}]
{{- end }}
{{- if $monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "drave.metadata" (list . "") }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- fromYaml $monitoring.alerts | toYaml | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
{{ include "drave.metadata" (list . "-dashboard") }}
    {{- merge (dict) $monitoring.labels (dict "grafana_dashboard" "1") | toYaml | nindent 4 }}
data:
  drave.json: {{ toJson $monitoring.dashboard }}
{{- end }}
