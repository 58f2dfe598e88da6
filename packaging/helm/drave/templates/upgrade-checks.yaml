{{- /* A Job runs only for its kind of change: other upgrades must be able to repair a cluster that does not answer. */}}
{{- $name := include "drave.name" . }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}

{{- $before := dig "spec" "replicas" 0 $installed | int }}
{{- /* The pods have no StatefulSet while their volumes are being enlarged. */}}
{{- $orphan := and (not $before) (lookup "v1" "Pod" .Release.Namespace (print $name "-" .Values.replicas)) }}
{{- if or (gt $before (int .Values.replicas)) $orphan }}
{{ include "drave.upgradeCheck" (list . "drain-check" .Values.replicas) }}
{{- end }}

{{- $pod := dig "spec" "template" dict $installed | default (lookup "v1" "Pod" .Release.Namespace (print $name "-0")) }}
{{- $minimum := include "drave.minInsync" (include "drave.serverProperties" .) }}
{{- if and $pod $minimum (ne $minimum (include "drave.minInsync" (include "drave.propertiesOf" $pod))) }}
{{ include "drave.upgradeCheck" (list . "min-insync-check" $minimum) }}
{{- end }}
