# docs/operate/kubernetes.md has examples.

image:
  # Required: where you pushed the default image. The static image lacks the shell that the chart needs.
  repository: ""
  # By default, the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# The number of brokers. Pods 0 to 2 are also the voters of the metadata quorum. Only drained brokers can be removed.
replicas: 3

# Broker settings. The chart itself sets identities, listeners, directories and security.
config:
  default.replication.factor: 3
  # The cluster stores this value when it forms. Before you change it here, run
  # drave config set node default min.insync.replicas=N
  min.insync.replicas: 2
  drave.balancer.enable: true
  # A pod is not ready until its replicas are in sync, however long that takes.
  drave.health.ready.timeout.ms: -1
  # Reachable with kubectl port-forward.
  drave.console.enable: local

# The volume of each pod. Scaling down and uninstalling keep it.
persistence:
  size: 10Gi
  # By default, the cluster's default StorageClass.
  storageClass: ""

resources:
  requests: {cpu: 500m, memory: 1Gi}

racks:
  # pod: the label that Kubernetes 1.35 and later copies from the node to the pod. Without it, a broker has no rack.
  # nodes: the labels of the nodes, which Helm reads at each install and upgrade.
  # none: no racks.
  source: pod
  label: topology.kubernetes.io/zone

tls:
  # A Secret with tls.crt, tls.key and ca.crt. Enables TLS on all Kafka listeners.
  existingSecret: ""

auth:
  # Requires SASL/SCRAM from clients, and enforces ACLs.
  enabled: false
  # Permits authentication without TLS. The brokers then send their own password in clear text.
  allowPlaintext: false
  # A Secret whose key `password` authenticates the brokers to each other. By default, the chart generates one.
  existingSecret: ""
  # Each has a name, either existingSecret (with passwordKey, by default `password`) or password, and acls or superUser.
  # An upgrade deletes the users and ACLs that the chart has created and that are no longer listed.
  users: []

# A listener for clients outside Kubernetes, with a Service for each pod.
external:
  enabled: false
  # LoadBalancer or NodePort.
  type: LoadBalancer
  # The advertised host, in which {id} stands for the node id. With NodePort, by default the IP address of the pod's node.
  host: ""
  # Instead of host: a name or IPv4 address for each pod, in order.
  hosts: []
  # The port of each load balancer.
  port: 9094
  # With NodePort, the port of pod 0. The other pods use the following ports.
  firstNodePort: 30092
  # For each Service. {id} stands for the node id.
  annotations: {}
  loadBalancerSourceRanges: []
  # Permits this listener without TLS or without authentication.
  allowInsecure: false

# Serves Confluent's REST API on port 8081 of the bootstrap Service, with the certificate and the users of the brokers.
schemaRegistry:
  enabled: false

# Serves the SQS protocol on port 9324 of the bootstrap Service, likewise.
sqs:
  enabled: false
  # Required with auth: a Secret whose key `key` becomes delegation.token.secret.key. A new key revokes all SQS secrets.
  existingSecret: ""

# For tiered storage and backups.
objectStorage:
  # For example, s3://bucket/prefix.
  url: ""
  # For example, region and endpoint.
  options: {}
  # A Secret with environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  existingSecret: ""

monitoring:
  # Creates a PodMonitor for the Prometheus Operator.
  podMonitor: false
  # Creates a PrometheusRule: --set-file monitoring.alerts=docs/monitoring/alerts.yml
  alerts: ""
  # Creates a ConfigMap for Grafana's sidecar: --set-file monitoring.dashboard=docs/monitoring/dashboard.json
  dashboard: ""
  # For these three objects.
  labels: {}

# The pause between two pods of a rolling update. It must outlast the DNS caches of the cluster and of the clients.
minReadySeconds: 45

shutdown:
  # How long a terminating pod keeps serving while other replicas of its partitions are out of sync, or a voter is down.
  inSyncTimeoutSeconds: 3600

# Permits the eviction of one pod at a time.
podDisruptionBudget:
  enabled: true

# Admits other pods only to the ports for clients and metrics.
networkPolicy:
  enabled: true

serviceAccount:
  # For example, for workload identity.
  annotations: {}

# Requires a Kubernetes node for each pod. Disable it for a trial on fewer nodes.
onePodPerNode: true
nodeSelector: {}
nodeAffinity: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  # Avoids changing the ownership of every file on each start.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The prefix of all names. By default, the name of the release. Set it if this chart is a dependency of another.
fullnameOverride: ""
clusterDomain: cluster.local
