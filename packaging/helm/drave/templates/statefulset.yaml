{{- $selector := dict "matchLabels" (include "drave.brokerLabels" . | fromYaml) | toJson -}}
{{- /* helm upgrade --reuse-values ignores the defaults of values that the earlier chart lacked. */ -}}
{{- $minReadySeconds := hasKey .Values "minReadySeconds" | ternary .Values.minReadySeconds 45 -}}
apiVersion: apps/v1
kind: StatefulSet
{{ include "drave.metadata" (list . "") }}
  annotations:
    drave/connections: {{ include "drave.fixedSettings" . | quote }}
    drave/volumes: {{ include "drave.volumeSettings" . | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "drave.name" . }}-nodes
  # The voters need each other to start.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int $minReadySeconds }}
  # With an explicit partition, a pod that is deleted during an update returns with the new template.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector: {{ $selector }}
  template:
    metadata:
      labels: {{ merge (include "drave.brokerLabels" . | fromYaml) .Values.podLabels | toJson }}
      annotations:
        checksum/scripts: {{ (.Files.Glob "scripts/*").AsConfig | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "drave.pod" . | nindent 6 }}
      serviceAccountName: {{ include "drave.name" . | quote }}
      # A minute each for the last check of the preStop hook and for the controlled shutdown.
      terminationGracePeriodSeconds: {{ add .Values.shutdown.inSyncTimeoutSeconds 120 }}
      {{- if or .Values.onePodPerNode .Values.nodeAffinity }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{ toJson . }}
        {{- end }}
        {{- if .Values.onePodPerNode }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {{ $selector }}}
        {{- end }}
      {{- end }}
      topologySpreadConstraints:
        {{- range list .Values.racks.label "kubernetes.io/hostname" | uniq }}
        - {maxSkew: 1, topologyKey: {{ quote . }}, whenUnsatisfiable: ScheduleAnyway, labelSelector: {{ $selector }}}
        {{- end }}
      containers:
        - name: drave
          command: [bash, /etc/drave/start.sh]
          {{- include "drave.container" . | nindent 10 }}
            # Not in the ConfigMap: a container that restarts during a failed update must keep its old settings.
            - name: SERVER_PROPERTIES
              value: |
                {{- include "drave.serverProperties" . | replace "$" "$$" | nindent 16 }}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_DOMAIN, value: {{ include "drave.domain" . | quote }}}
            {{- if eq .Values.racks.source "pod" }}
            - {name: RACK, valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ .Values.racks.label }}']"}}}
            {{- else if eq .Values.racks.source "nodes" }}
            - {name: RACK_LABEL, value: {{ quote .Values.racks.label }}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            {{- end }}
            {{- if .Values.external.enabled }}
            {{- with .Values.external }}
            - {name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: EXTERNAL_TYPE, value: {{ .type }}}
            - {name: EXTERNAL_HOST, value: {{ quote .host }}}
            - {name: EXTERNAL_HOSTS, value: {{ join " " .hosts | quote }}}
            - {name: EXTERNAL_PORT, value: {{ eq .type "NodePort" | ternary .firstNodePort .port | quote }}}
            {{- end }}
            {{- end }}
            {{- with (.Values.sqs).existingSecret }}
            - {name: KAFKA_DELEGATION_TOKEN_SECRET_KEY, valueFrom: {secretKeyRef: {name: {{ quote . }}, key: key}}}
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.objectStorage.existingSecret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          ports:
            {{- range include "drave.ports" . | fromYamlArray }}
            - {name: {{ .name }}, containerPort: {{ .port }}}
            {{- end }}
          readinessProbe: {httpGet: {path: /health/ready, port: metrics}, periodSeconds: 2, timeoutSeconds: 5}
          livenessProbe:
            httpGet: {path: /health/live, port: metrics}
            timeoutSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          lifecycle:
            preStop:
              {{- /* Kubernetes before 1.34 ignores minReadySeconds for parallel pods, so the hook pauses instead. */}}
              {{- $pause := semverCompare "<1.34.0-0" .Capabilities.KubeVersion.Version | ternary $minReadySeconds 0 }}
              exec: {command: [bash, /etc/drave/pre-stop.sh, "{{ int .Values.shutdown.inSyncTimeoutSeconds }}", "{{ int $pause }}"]}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            {{- include "drave.mounts" . | nindent 12 }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        {{- include "drave.volumes" . | nindent 8 }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.persistence.size }}}}
