# Three nodes on one machine. `docker compose up` starts them; clients on this machine use
# localhost:9092,localhost:9093,localhost:9094, and containers on the same network use node1:19092,node2:19092,node3:19092.
# docs/start/compose.md is a tutorial.
#
# All ports are published on 127.0.0.1 only, because clients do not authenticate. To accept clients on other machines, set
# DRAVE_HOST_IP to an IP address of this machine: the client ports are then published and advertised on that address instead.
#
# Every node is both a broker and a controller. The cluster stays available while any one node is down, and keeps its data in the
# named volumes until `docker compose down --volumes`.
#
# A node that has lost its volume restarts empty (`docker compose up --detach node2`), replicates its partitions
# and rejoins the controller quorum.

x-node: &node
  image: drave
  # node1 builds the image; no registry has it.
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 30s
  # As process 1, the start scripts would ignore SIGTERM.
  init: true
  networks: [drave]
  healthcheck:
    # Checks that this node is serving requests.
    test: ["CMD", "/drave", "--probe", "localhost:19092"]
    interval: 2s
    timeout: 2s
    retries: 30

x-settings: &settings
  KAFKA_PROCESS_ROLES: broker,controller
  # All three nodes are voters in the controller quorum, listed as id@host:port.
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@node1:9093,2@node2:9093,3@node3:9093
  KAFKA_CONTROLLER_QUORUM_AUTO_JOIN_ENABLE: "true"
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  # BROKER is for the other nodes and for containers, HOST for this machine.
  KAFKA_LISTENERS: BROKER://:19092,HOST://:9092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: BROKER
  # The replication factor is 3, and writes with acks=all require at least two in-sync replicas. These are the defaults from
  # drave.version 11. The settings also protect a cluster that is upgraded or rolled back.
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_LOG_DIRS: /var/lib/drave
  # The schema registry: http://localhost:8081 to 8083 on this machine, and http://node1:8081 and so on in containers.
  KAFKA_DRAVE_SCHEMA_REGISTRY_LISTENERS: ":8081"
  # SQS: http://localhost:9324 to 9326 on this machine, and http://node1:9324 and so on in containers.
  KAFKA_DRAVE_SQS_LISTENERS: ":9324"
  # For `docker compose exec node1 drave …`. The addresses that HOST advertises are wrong inside a container.
  DRAVE_BOOTSTRAP: localhost:19092

services:
  node1:
    <<: *node
    # Builds the image for all nodes.
    build: .
    hostname: node1
    # Clients, the console, the schema registry and SQS. Each node logs the link to its console.
    ports:
      - "${DRAVE_HOST_IP:-127.0.0.1}:9092:9092"
      - "127.0.0.1:9404:9404"
      - "127.0.0.1:8081:8081"
      - "127.0.0.1:9324:9324"
    volumes: ["node1:/var/lib/drave"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: BROKER://node1:19092,HOST://${DRAVE_HOST_IP:-localhost}:9092

  node2:
    <<: *node
    hostname: node2
    ports:
      - "${DRAVE_HOST_IP:-127.0.0.1}:9093:9092"
      - "127.0.0.1:9405:9405"
      - "127.0.0.1:8082:8081"
      - "127.0.0.1:9325:9324"
    volumes: ["node2:/var/lib/drave"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: BROKER://node2:19092,HOST://${DRAVE_HOST_IP:-localhost}:9093
      # The console link names the first port. Containers find the metrics of every node on 9404.
      KAFKA_DRAVE_HTTP_LISTENERS: ":9405,:9404"

  node3:
    <<: *node
    hostname: node3
    ports:
      - "${DRAVE_HOST_IP:-127.0.0.1}:9094:9092"
      - "127.0.0.1:9406:9406"
      - "127.0.0.1:8083:8081"
      - "127.0.0.1:9326:9324"
    volumes: ["node3:/var/lib/drave"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: BROKER://node3:19092,HOST://${DRAVE_HOST_IP:-localhost}:9094
      KAFKA_DRAVE_HTTP_LISTENERS: ":9406,:9404"

networks:
  drave: {}

volumes:
  node1: {}
  node2: {}
  node3: {}
