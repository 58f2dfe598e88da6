{{/* Takes a prefix and a map. Nested keys, which `--set config.a.b=1` creates, are joined, and override flat ones. */}}
{{- define "drave.properties" }}
{{- $prefix := first . }}
{{- range $key, $value := last . }}
{{- if kindIs "string" $value }}
{{ $prefix }}{{ $key }}={{ $value | replace "\\" "\\\\" | replace "\n" "\\n" | replace "\r" "\\r" }}
{{- else if kindIs "slice" $value }}
{{- include "drave.properties" (list $prefix (dict $key (join "," $value))) }}
{{- else if not (or (kindIs "map" $value) (kindIs "invalid" $value)) }}
{{- /* Without toJson, large numbers get an exponent. */}}
{{ $prefix }}{{ $key }}={{ toJson $value }}
{{- end }}
{{- end }}
{{- range $key, $value := last . }}
{{- if kindIs "map" $value }}{{ include "drave.properties" (list (print $prefix $key ".") $value) }}{{ end }}
{{- end }}
{{- end }}

{{- define "drave.login" -}}
org.apache.kafka.common.security.plain.PlainLoginModule required username="drave-node" password="@NODE_PASSWORD@"
{{- end }}

{{- define "drave.serverProperties" -}}
{{- $protocol := include "drave.protocol" . -}}
controller.quorum.voters={{ range until 3 }}{{ if . }},{{ end }}{{ . }}@{{ include "drave.name" $ }}-{{ . }}.{{ include "drave.domain" $ }}:9093{{ end }}
controller.listener.names=CONTROLLER
inter.broker.listener.name=INTERNAL
listener.security.protocol.map=CLIENT:{{ $protocol }},INTERNAL:{{ $protocol }},CONTROLLER:{{ $protocol }},EXTERNAL:{{ $protocol }}
{{- /* A subdirectory, because the root of the volume contains lost+found. */}}
log.dirs=/var/lib/kafka/data/logs
drave.http.listeners=:9404
{{- if .Values.schemaRegistry.enabled }}
drave.schema.registry.listeners=:8081
{{- end }}
{{- if (.Values.sqs).enabled }}
drave.sqs.listeners=:9324
{{- end }}
{{- if .Values.tls.existingSecret }}
ssl.keystore.type=PEM
ssl.keystore.location=/etc/drave-tls/tls.crt
drave.ssl.keystore.key.location=/etc/drave-tls/tls.key
ssl.truststore.type=PEM
ssl.truststore.location=/etc/drave-tls/ca.crt
{{- end }}
{{- if .Values.auth.enabled }}{{ include "drave.authProperties" . }}{{ end }}
{{- with .Values.objectStorage.url }}
drave.remote.storage.url={{ . }}
{{- end }}
{{- with .Values.objectStorage.options }}
drave.remote.storage.options={{ include "drave.properties" (list "" .) | trim | replace "\n" "," }}
{{- end }}
{{- include "drave.properties" (list "" .Values.config) }}
{{- end }}

{{/* The properties of an installed pod or pod template. */}}
{{- define "drave.propertiesOf" }}
{{- range .spec.containers }}
{{- range .env }}{{ if eq .name "SERVER_PROPERTIES" }}{{ .value }}{{ end }}{{ end }}
{{- end }}
{{- end }}

{{/* The number that these properties give min.insync.replicas, if any. The last line counts. */}}
{{- define "drave.minInsync" }}
{{- regexFindAll "(?m)^min\\.insync\\.replicas=.*" . -1 | last | default "" | regexFind "=[0-9]+$" | trimPrefix "=" }}
{{- end }}

{{/* The brokers use PLAIN, because SCRAM credentials exist only once the cluster has formed. */}}
{{- define "drave.authProperties" }}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:drave-node{{ range .Values.auth.users }}{{ if .superUser }};User:{{ .name }}{{ end }}{{ end }}
sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
{{- range list "internal" "controller" }}
listener.name.{{ . }}.sasl.enabled.mechanisms=PLAIN
listener.name.{{ . }}.plain.sasl.jaas.config={{ include "drave.login" $ }} user_drave-node="@NODE_PASSWORD@";
{{- end }}
{{- end }}

{{- define "drave.clientProperties" -}}
bootstrap.servers={{ range until 3 }}{{ if . }},{{ end }}{{ include "drave.name" $ }}-{{ . }}.{{ include "drave.domain" $ }}:9091{{ end }}
security.protocol={{ include "drave.protocol" . }}
{{- if .Values.tls.existingSecret }}
ssl.truststore.type=PEM
ssl.truststore.location=/etc/drave-tls/ca.crt
{{- end }}
{{- if .Values.auth.enabled }}
sasl.mechanism=PLAIN
sasl.jaas.config={{ include "drave.login" . }};
{{- end }}
{{- end }}

{{/* A line for each Kubernetes node: its name and its rack. */}}
{{- define "drave.racks" }}
{{- range $node := (lookup "v1" "Node" "" "").items }}
{{- with dig "metadata" "labels" $.Values.racks.label "" $node }}
{{ $node.metadata.name }} {{ . }}
{{- end }}
{{- end }}
{{- end }}
