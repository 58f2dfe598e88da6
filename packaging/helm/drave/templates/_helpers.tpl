{{- define "drave.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* The DNS domain of the pods. */}}
{{- define "drave.domain" -}}
{{ include "drave.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "drave.releaseLabels" -}}
app.kubernetes.io/name: drave
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "drave.brokerLabels" -}}
{{ include "drave.releaseLabels" . }}
app.kubernetes.io/component: broker
{{- end }}

{{/* Takes the root context and the suffix of the name. Further labels can follow. */}}
{{- define "drave.metadata" -}}
{{- $root := first . -}}
metadata:
  name: {{ print (include "drave.name" $root) (last .) | quote }}
  namespace: {{ $root.Release.Namespace | quote }}
  labels:
    {{- include "drave.releaseLabels" $root | nindent 4 }}
    app.kubernetes.io/managed-by: {{ $root.Release.Service }}
    app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
{{- end }}

{{- define "drave.protocol" -}}
{{ if .Values.auth.enabled }}SASL_{{ end }}{{ if .Values.tls.existingSecret }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{- define "drave.nodeSecret" -}}
{{ .Values.auth.existingSecret | default (print (include "drave.name" .) "-nodes") }}
{{- end }}

{{/* The ports of a broker's pod. Private ones are open only to the release. Services are named by their suffix. */}}
{{- define "drave.ports" -}}
- {name: internal, port: 9091, services: [-nodes], private: true}
- {name: kafka, port: 9092, services: ["", -nodes]}
- {name: controller, port: 9093, services: [-nodes], private: true}
{{- if .Values.external.enabled }}
- {name: external, port: 9094}
{{- end }}
- {name: pre-stop, port: 9095, private: true}
{{- if .Values.schemaRegistry.enabled }}
- {name: schemas, port: 8081, services: [""]}
{{- end }}
{{- if (.Values.sqs).enabled }}
- {name: sqs, port: 9324, services: [""]}
{{- end }}
- {name: metrics, port: 9404}
{{- end }}

{{/* Takes the root context and the suffix of a Service. */}}
{{- define "drave.servicePorts" -}}
ports:
{{- range include "drave.ports" (first .) | fromYamlArray }}
{{- if has (last $) .services }}
  - {name: {{ .name }}, port: {{ .port }}}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields that the pods of the brokers and of the Jobs share. */}}
{{- define "drave.pod" -}}
automountServiceAccountToken: false
{{- /* A Service named kafka would inject environment variables that look like settings. */}}
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $field, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Likewise for their containers. Further environment variables can follow. */}}
{{- define "drave.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
terminationMessagePolicy: FallbackToLogsOnError
env:
  - {name: XDG_CONFIG_HOME, value: /tmp}
  {{- if .Values.auth.enabled }}
  - name: NODE_PASSWORD
    valueFrom: {secretKeyRef: {name: {{ include "drave.nodeSecret" . | quote }}, key: password}}
  {{- end }}
{{- end }}

{{/* Takes the root context, a script in jobs/ and its arguments. Changing such a script restarts no broker. */}}
{{- define "drave.jobContainer" -}}
{{- $root := first . -}}
{{- $script := index . 1 -}}
command:
  - bash
  - -c
  - |
    {{- $root.Files.Get (print "jobs/" $script) | trim | replace "$" "$$" | nindent 4 }}
  - {{ $script }}
  {{- range last . }}
  - {{ toString . | replace "$" "$$" | quote }}
  {{- end }}
{{ include "drave.container" $root }}
  - name: BROKER_EXEC
    value: kubectl --namespace {{ $root.Release.Namespace }} exec {{ include "drave.name" $root }}-0 --
resources: {requests: {cpu: 50m, memory: 64Mi}, limits: {cpu: 500m, memory: 256Mi}}
{{- end }}

{{- define "drave.hookPolicies" -}}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
{{- end }}

{{/* A Job that can refuse an upgrade. Takes the root context, the name of a script in jobs/ and its argument. */}}
{{- define "drave.upgradeCheck" -}}
{{- $root := first . -}}
{{- $check := index . 1 -}}
---
apiVersion: batch/v1
kind: Job
{{ include "drave.metadata" (list $root (print "-" $check)) }}
  annotations:
    helm.sh/hook: pre-upgrade
    {{- include "drave.hookPolicies" $root | nindent 4 }}
spec:
  backoffLimit: 0
  # Helm leaves a failed hook behind, and the next upgrade may not have this one.
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{ merge (include "drave.releaseLabels" $root | fromYaml) $root.Values.podLabels | toJson }}
    spec:
      {{- include "drave.pod" $root | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: {{ $check }}
          {{- include "drave.jobContainer" (list $root (print $check ".sh") (list (last .))) | nindent 10 }}
          volumeMounts: {{- include "drave.mounts" $root | nindent 12 }}
      volumes: {{- include "drave.volumes" $root | nindent 8 }}
{{- end }}

{{- define "drave.mounts" -}}
- {name: config, mountPath: /etc/drave, readOnly: true}
- {name: tmp, mountPath: /tmp}
{{- if .Values.tls.existingSecret }}
- {name: tls, mountPath: /etc/drave-tls, readOnly: true}
{{- end }}
{{- end }}

{{- define "drave.volumes" -}}
- name: config
  configMap: {name: {{ include "drave.name" . | quote }}}
- name: tmp
  emptyDir: {medium: Memory, sizeLimit: 64Mi}
{{- with .Values.tls.existingSecret }}
- name: tls
  secret:
    secretName: {{ quote . }}
    items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}, {key: ca.crt, path: ca.crt}]
{{- end }}
{{- end }}
