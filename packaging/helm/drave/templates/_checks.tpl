{{/* The rules that values.schema.json cannot express or explain. Each prints a line for each problem. */}}

{{- define "drave.check.basics" }}
{{- if not .Values.image.repository }}
image.repository is required: push the Drave image to your registry, and set its name
{{- else if regexMatch ":[^/]*$" .Values.image.repository }}
image.repository contains a tag: move it to image.tag
{{- end }}
{{- if regexMatch "-static(@|$)" .Values.image.tag }}
image.tag: the chart needs a shell, so use the image without -static
{{- end }}
{{- if lt (int .Values.replicas) 3 }}
replicas includes the three voters: set it to 3 or more
{{- end }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,44}$" (include "drave.name" .)) }}
the name does not suit Services: set fullnameOverride to at most 45 lowercase letters, digits and hyphens, with a letter first
{{- end }}
{{- range keys (pick .Values.podLabels "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component") }}
podLabels: the chart selects its pods by {{ . }}, so remove that label
{{- end }}
{{- if and (eq .Values.racks.source "pod") (not (regexMatch "^topology.kubernetes.io/(zone|region)$" .Values.racks.label)) }}
racks.label: Kubernetes copies only the zone and the region to pods, so set racks.source=nodes
{{- end }}
{{- if and (eq .Values.racks.source "nodes") (not (include "drave.racks" .)) }}
Helm sees no node with the label {{ .Values.racks.label }}: label the nodes, add --dry-run=server to helm template, or change racks.source
{{- end }}
{{- if and .Values.monitoring.alerts (not (fromYaml .Values.monitoring.alerts).groups) }}
monitoring.alerts has no rule groups: use --set-file monitoring.alerts=docs/monitoring/alerts.yml
{{- end }}
{{- if and .Values.monitoring.dashboard (fromJson .Values.monitoring.dashboard).Error }}
monitoring.dashboard is not JSON: use --set-file monitoring.dashboard=docs/monitoring/dashboard.json
{{- end }}
{{- end }}

{{- define "drave.check.config" }}
{{- $remedies := dict
  "(node|broker).id|process.roles|controller.quorum.(voters|bootstrap.servers|auto.join.enable)|drave.http.listeners" "remove it"
  "(advertised.)?listeners|listener.security.protocol.map|inter.broker.listener.name|controller.listener.names" "use external, tls and auth"
  "(metadata.)?log.dirs?" "use persistence"
  "broker.rack" "use racks"
  "drave.schema.registry.listeners" "use schemaRegistry.enabled"
  "(drave.)?ssl.(key|trust)store.*" "use tls.existingSecret"
  "super.users|authorizer.class.name|sasl.mechanism.*|security.inter.broker.protocol" "use auth"
  "drave.remote.storage.(url|options)" "use objectStorage" }}
{{- $settings := dict }}
{{- range include "drave.properties" (list "" .Values.config) | splitList "\n" | compact }}
{{- $pair := splitn "=" 2 . }}
{{- $_ := set $settings $pair._0 $pair._1 }}
{{- end }}
{{- range $key, $value := $settings }}
{{- range $pattern, $remedy := $remedies }}
{{- if regexMatch (printf "^(%s)$" $pattern) $key }}
config: the chart sets {{ $key }}, so {{ $remedy }}
{{- end }}
{{- end }}
{{- if and (regexMatch "replication.factor$|^min.insync.replicas$" $key) (gt (int $value) (max 3 $.Values.replicas)) }}
config: {{ $key }} exceeds the number of brokers, so lower it or raise replicas
{{- end }}
{{- end }}
{{- end }}

{{- define "drave.check.auth" }}
{{- $auth := .Values.auth }}
{{- if and (or $auth.users $auth.existingSecret) (not $auth.enabled) }}
auth.users and auth.existingSecret would have no effect: set auth.enabled=true
{{- end }}
{{- if and $auth.enabled (not .Values.tls.existingSecret) (not $auth.allowPlaintext) }}
auth without TLS exposes the password of the brokers: set tls.existingSecret, or auth.allowPlaintext=true
{{- end }}
{{- $names := list "drave-node" "ANONYMOUS" }}
{{- range $user := $auth.users }}
{{- if has .name $names }}
auth.users: {{ .name }} is reserved or listed twice, so choose another name
{{- end }}
{{- $names = append $names .name }}
{{- if eq (empty .password) (empty .existingSecret) }}
auth.users: give {{ .name }} either existingSecret or password
{{- end }}
{{- range .acls }}
{{- if not (or .topic .group .transactionalId .cluster) }}
auth.users: give each ACL of {{ $user.name }} a topic, group, transactionalId or cluster
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "drave.check.external" }}
{{- $external := .Values.external }}
{{- if $external.enabled }}
{{- if and (ne (include "drave.protocol" .) "SASL_SSL") (not $external.allowInsecure) }}
external would expose an unprotected cluster: set tls.existingSecret and auth.enabled=true, or external.allowInsecure=true
{{- end }}
{{- if and $external.host $external.hosts }}
external.host and external.hosts are both set: remove one
{{- else if and $external.hosts (lt (len $external.hosts) (int .Values.replicas)) }}
external.hosts is too short: list an address for each of the {{ .Values.replicas }} pods
{{- else if and (eq $external.type "LoadBalancer") (not (contains "{id}" $external.host)) (lt (len (uniq $external.hosts)) (int .Values.replicas)) }}
each load balancer needs its own address: set external.host to a name such as kafka-{id}.example.com, or list external.hosts
{{- end }}
{{- if and (eq $external.type "NodePort") $external.loadBalancerSourceRanges }}
external.loadBalancerSourceRanges does not protect node ports: remove it, and use a firewall
{{- end }}
{{- end }}
{{- end }}

{{- define "drave.check.sqs" }}
{{- if (.Values.sqs).enabled }}
{{- $config := include "drave.properties" (list "" .Values.config) }}
{{- if contains "\ndrave.sqs.listeners=" $config }}
config: sqs.enabled sets drave.sqs.listeners, so remove that setting
{{- end }}
{{- $hasKey := regexMatch "(?i)delegation.token.secret.key" (print $config (toJson .Values.extraEnv)) }}
{{- if and .Values.auth.enabled (not .Values.sqs.existingSecret) (not $hasKey) }}
sqs with auth needs a key for the users' SQS secrets: set sqs.existingSecret to a Secret with a random `key`
{{- end }}
{{- end }}
{{- end }}

{{- define "drave.check.objectStorage" }}
{{- $store := .Values.objectStorage }}
{{- if and (or $store.options $store.existingSecret) (not $store.url) }}
objectStorage has no bucket: set objectStorage.url
{{- end }}
{{- range keys $store.options }}
{{- if regexMatch "(?i)(secret|token|key)$" . }}
objectStorage.options would show {{ . }} in each pod specification: move it to objectStorage.existingSecret
{{- end }}
{{- end }}
{{- end }}

{{/* Old and new pods must be able to connect to each other. */}}
{{- define "drave.fixedSettings" -}}
{{ include "drave.protocol" . }} in {{ .Values.clusterDomain }}{{ if .Values.auth.enabled }} with the Secret {{ include "drave.nodeSecret" . }}{{ end }}
{{- end }}

{{- define "drave.volumeSettings" -}}
{{ .Values.persistence.size }} of class {{ .Values.persistence.storageClass | default "(default)" }}
{{- end }}

{{- define "drave.check.upgrade" }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "drave.name" .) }}
{{- $old := dig "metadata" "annotations" "drave/connections" "" . }}
{{- if and $old (ne $old (include "drave.fixedSettings" $)) }}
a rolling update cannot change {{ $old }} to {{ include "drave.fixedSettings" $ }}: keep tls, auth and clusterDomain, or run helm uninstall, which keeps the volumes, and install again
{{- end }}
{{- $old = dig "metadata" "annotations" "drave/volumes" "" . }}
{{- if and $old (ne $old (include "drave.volumeSettings" $)) }}
persistence is fixed at {{ $old }}: resize the claims, run kubectl delete statefulset {{ .metadata.name }} --cascade=orphan, and upgrade again
{{- end }}
{{- end }}
{{- end }}

{{/* A new StatefulSet backs off while old pods hold its names, and does not notice when they are gone. */}}
{{- define "drave.check.reinstall" }}
{{- $name := include "drave.name" . }}
{{- if and .Release.IsInstall (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) }}
{{- range until (int .Values.replicas) }}
{{- $pod := (lookup "v1" "Pod" $.Release.Namespace (print $name "-" .)).metadata | default dict }}
{{- if or $pod.deletionTimestamp $pod.ownerReferences }}
pod {{ $pod.name }} of the previous release is still stopping: install again once it is gone
{{- end }}
{{- end }}
{{- end }}
{{- end }}
