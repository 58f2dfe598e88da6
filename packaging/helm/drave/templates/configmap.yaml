apiVersion: v1
kind: ConfigMap
{{ include "drave.metadata" (list . "") }}
data:
  client.properties: |
    {{- include "drave.clientProperties" . | nindent 4 }}
  {{- if eq .Values.racks.source "nodes" }}
  racks: {{ include "drave.racks" . | quote }}
  {{- end }}
  {{- (.Files.Glob "scripts/*").AsConfig | nindent 2 }}
