{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace (include "drave.nodeSecret" .) }}
apiVersion: v1
kind: Secret
{{ include "drave.metadata" (list . "-nodes") }}
# A new password would lock each restarted broker out of the cluster.
immutable: true
data:
  password: {{ dig "data" "password" (randAlphaNum 40 | b64enc) $existing | quote }}
{{- end }}
{{- $passwords := dict }}
{{- range .Values.auth.users }}
{{- if .password }}{{ $_ := set $passwords .name (b64enc .password) }}{{ end }}
{{- end }}
{{- if $passwords }}
---
apiVersion: v1
kind: Secret
{{ include "drave.metadata" (list . "-users") }}
data: {{ toJson $passwords }}
{{- end }}
