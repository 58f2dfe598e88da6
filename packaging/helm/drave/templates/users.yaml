{{- /* The entries for jobs/users.sh: each user, and an ACL for each resource and operation. */}}
{{- $entries := list }}
{{- range $user := .Values.auth.users }}
{{- $entries = append $entries (print "user/" .name) }}
{{- range $acl := .acls }}
{{- $resources := .cluster | default false | ternary (list "cluster/literal/kafka-cluster") list }}
{{- range $type, $name := dict "topic" .topic "group" .group "transactional-id" .transactionalId }}
{{- if $name }}
{{- $resources = append $resources (print $type "/" (empty $acl.prefix | ternary "literal" "prefix") "/" $name) }}
{{- end }}
{{- end }}
{{- range $resource := $resources }}
{{- range $acl.operations }}
{{- $entries = append $entries (print "acl/" $user.name "/" . "/" $resource) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Also without users, because the last one may have been removed. */}}
{{- if .Values.auth.enabled }}
apiVersion: batch/v1
kind: Job
{{ include "drave.metadata" (list . "-users") }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    {{- include "drave.hookPolicies" . | nindent 4 }}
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
          {{- include "drave.jobContainer" (list . "users.sh" (uniq $entries)) | nindent 10 }}
          volumeMounts:
            {{- if .Values.auth.users }}
            - {name: users, mountPath: /etc/drave-users, readOnly: true}
            {{- end }}
            {{- include "drave.mounts" . | nindent 12 }}
      volumes:
        {{- include "drave.volumes" . | nindent 8 }}
        {{- if .Values.auth.users }}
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
{{- end }}
