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
    {{- range include "drave.ports" . | fromYamlArray }}
    - ports: [{port: {{ .port }}}]
      {{- if .private }}
      from:
        - podSelector:
            matchLabels: {{- include "drave.releaseLabels" $ | nindent 14 }}
      {{- end }}
    {{- end }}
{{- end }}
