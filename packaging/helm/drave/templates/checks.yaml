{{- $problems := "" }}
{{- range list "basics" "config" "auth" "external" "objectStorage" "upgrade" "reinstall" }}
{{- $problems = print $problems (include (print "drave.check." .) $) }}
{{- end }}
{{- with $problems }}{{ fail (replace "\n" "\n- " .) }}{{ end }}
