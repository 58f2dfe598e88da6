{{- $name := include "drave.name" . }}
{{- $before := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int }}
{{- /* The pods have no StatefulSet while their volumes are being enlarged. */}}
{{- $orphan := and (not $before) (lookup "v1" "Pod" .Release.Namespace (print $name "-" .Values.replicas)) }}
{{- /* Only then, because other upgrades must be able to repair a cluster that does not answer. */}}
{{- if or (gt $before (int .Values.replicas)) $orphan }}
apiVersion: batch/v1
kind: Job
{{ include "drave.metadata" (list . "-drain-check") }}
  annotations:
    helm.sh/hook: pre-upgrade
    {{- include "drave.hookPolicies" . | nindent 4 }}
spec:
  backoffLimit: 0
  # Helm leaves a failed hook behind, and the next upgrade may not have this one.
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{ merge (include "drave.releaseLabels" . | fromYaml) .Values.podLabels | toJson }}
    spec:
      {{- include "drave.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: drain-check
          {{- include "drave.jobContainer" (list . "drain-check.sh" (list .Values.replicas)) | nindent 10 }}
          volumeMounts: {{- include "drave.mounts" . | nindent 12 }}
      volumes: {{- include "drave.volumes" . | nindent 8 }}
{{- end }}
