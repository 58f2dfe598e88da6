# The settings that all nodes share, as environment variables: log.retention.ms is KAFKA_LOG_RETENTION_MS.
apiVersion: v1
kind: ConfigMap
metadata:
  name: drave
data:
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 0@drave-0.drave-nodes:9093,1@drave-1.drave-nodes:9093,2@drave-2.drave-nodes:9093
  # A pod with an empty disk rejoins the controller quorum as a voter, and a new pod joins as one.
  KAFKA_CONTROLLER_QUORUM_AUTO_JOIN_ENABLE: "true"
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "3"
  KAFKA_MIN_INSYNC_REPLICAS: "2"
  # A subdirectory, because the root of the volume contains lost+found.
  KAFKA_LOG_DIRS: /var/lib/drave/data
