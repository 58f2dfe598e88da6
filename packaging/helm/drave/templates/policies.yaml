apiVersion: v1
kind: ServiceAccount
{{ include "drave.metadata" (list . "") }}
  annotations: {{ toJson .Values.serviceAccount.annotations }}
{{- if .Values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "drave.metadata" (list . "") }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "drave.brokerLabels" . | nindent 6 }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "drave.metadata" (list . "") }}
spec:
  podSelector:
    matchLabels: {{- include "drave.brokerLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 9092}, {port: 9094}, {port: 9404}]
    {{- if .Values.schemaRegistry.enabled }}
    - ports: [{port: 8081}]
    {{- end }}
    - ports: [{port: 9091}, {port: 9093}]
      from:
        - podSelector:
            matchLabels: {{- include "drave.releaseLabels" . | nindent 14 }}
{{- end }}
