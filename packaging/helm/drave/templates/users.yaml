{{- define "drave.aclOptions" -}}
--operation {{ join "," .operations }}
{{- range $option, $name := dict "topic" .topic "group" .group "transactional-id" .transactionalId }}
{{- with $name }} --{{ $option }}={{ replace "'" "'\\''" . | replace "$" "$$" | squote }}{{ if $.prefix }} --prefix{{ end }}{{ end }}
{{- end }}
{{- if .cluster }} --on-cluster{{ end }}
{{- end }}

{{- if .Values.auth.users }}
apiVersion: batch/v1
kind: Job
{{ include "drave.metadata" (list . "-users") }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1
  template:
    metadata:
      labels: {{ merge (include "drave.releaseLabels" . | fromYaml) .Values.podLabels | toJson }}
    spec:
      {{- include "drave.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: users
          command:
            - bash
            - -euc
            - |
              . /etc/drave/common.sh
              save_context
              drave ready --wait 10m
              {{- range $user := .Values.auth.users }}
              retry set_password {{ .name }}
              {{- range .acls }}
              retry drave acl add User:{{ $user.name }} {{ include "drave.aclOptions" . }}
              {{- end }}
              {{- end }}
          {{- include "drave.container" . | nindent 10 }}
          resources: {requests: {cpu: 50m, memory: 64Mi}, limits: {cpu: 500m, memory: 256Mi}}
          volumeMounts:
            - {name: users, mountPath: /etc/drave-users, readOnly: true}
            {{- include "drave.mounts" . | nindent 12 }}
      volumes:
        {{- include "drave.volumes" . | nindent 8 }}
        - name: users
          projected:
            sources:
              {{- range .Values.auth.users }}
              - secret:
                  name: {{ .existingSecret | default (print (include "drave.name" $) "-users") | quote }}
                  items:
                    - key: {{ empty .existingSecret | ternary .name (.passwordKey | default "password") | quote }}
                      path: {{ quote .name }}
              {{- end }}
{{- end }}
