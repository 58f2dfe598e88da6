# Values that the API server validates, but that need more than one node, or a cloud, to take effect.
image: {pullSecrets: [registry]}
persistence: {size: 1Ti, storageClass: fast}
resources: {limits: {memory: 4Gi}}
external:
  enabled: true
  allowInsecure: true
  host: kafka-{id}.example.com
  annotations: {example.com/hostname: "kafka-{id}.example.com"}
  loadBalancerSourceRanges: [192.0.2.0/24]
monitoring: {labels: {release: prometheus}}
serviceAccount: {annotations: {example.com/role: drave}}
nodeSelector: {pool: kafka}
nodeAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}]
tolerations: [{key: kafka, operator: Exists}]
priorityClassName: high
podAnnotations: {prometheus.io/scrape: "true"}
podLabels: {team: shop}
extraEnv: [{name: TZ, value: UTC}]
extraVolumes: [{name: keys, secret: {secretName: keys}}]
extraVolumeMounts: [{name: keys, mountPath: /etc/keys}]
