# Clients bootstrap from this Service and then discover each broker's address.
apiVersion: v1
kind: Service
{{ include "drave.metadata" (list . "") }}
spec:
  selector: {{- include "drave.brokerLabels" . | nindent 4 }}
  {{- include "drave.servicePorts" (list . "") | nindent 2 }}
---
# A DNS name for each pod. Brokers also serve while their pods are not ready, or are terminating.
apiVersion: v1
kind: Service
{{ include "drave.metadata" (list . "-nodes") }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "drave.brokerLabels" . | nindent 4 }}
  {{- include "drave.servicePorts" (list . "-nodes") | nindent 2 }}
{{- $external := .Values.external }}
{{- if $external.enabled }}
{{- range $id := until (int .Values.replicas) }}
---
apiVersion: v1
kind: Service
{{ include "drave.metadata" (list $ (printf "-%d-external" $id)) }}
  annotations: {{ toJson $external.annotations | replace "{id}" (toString $id) }}
spec:
  type: {{ $external.type }}
  publishNotReadyAddresses: true
  {{- with $external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    statefulset.kubernetes.io/pod-name: {{ include "drave.name" $ }}-{{ $id }}
  ports:
    - name: external
      port: {{ $external.port }}
      targetPort: external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort $id }}
      {{- end }}
{{- end }}
{{- end }}
