{{- $problems := "" }}
{{- range list "basics" "config" "auth" "external" "sqs" "objectStorage" "upgrade" "reinstall" }}
{{- $problems = print $problems (include (print "drave.check." .) $) }}
{{- end }}
{{- with $problems }}{{ fail (replace "\n" "\n- " .) }}{{ end }}
