# Adds TLS, authentication and ACLs to the cluster in docker-compose.yml:
#
#   docs/certificates.sh certificates node1 node2 node3
#   export ADMIN_PASSWORD=…
#   docker compose --file docker-compose.yml --file docker-compose.secure.yml up
#
# Nodes authenticate to each other with mutual TLS (mTLS). Clients on this machine use SASL_SSL with the mechanism PLAIN or
# SCRAM-SHA-512, and trust certificates/ca.pem. The user `admin` is a super user; see docs/operate/users.md to add users and ACLs.
# Containers on the same network connect to node1:19092 with their own client certificate.
# If you set DRAVE_HOST_IP, export it before you create the certificates, which must contain that address.

x-healthcheck: &healthcheck
  # Probe the client listener, because the inter-broker listener requires a client certificate.
  test: ["CMD", "/drave", "--probe", "localhost:9092"]

x-settings: &settings
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:SSL,HOST:SASL_SSL,CONTROLLER:SSL
  KAFKA_SSL_KEYSTORE_TYPE: PEM
  KAFKA_SSL_KEYSTORE_LOCATION: /certificates/node.pem
  KAFKA_SSL_TRUSTSTORE_TYPE: PEM
  KAFKA_SSL_TRUSTSTORE_LOCATION: /certificates/ca.pem
  # SASL listeners do not request client certificates.
  KAFKA_SSL_CLIENT_AUTH: required
  KAFKA_SASL_ENABLED_MECHANISMS: PLAIN,SCRAM-SHA-512
  KAFKA_LISTENER_NAME_HOST_PLAIN_SASL_JAAS_CONFIG: >-
    org.apache.kafka.common.security.plain.PlainLoginModule required
    user_admin="${ADMIN_PASSWORD:?set it to the password of the user admin}";
  KAFKA_AUTHORIZER_CLASS_NAME: org.apache.kafka.metadata.authorizer.StandardAuthorizer
  KAFKA_SUPER_USERS: User:admin;User:CN=node1;User:CN=node2;User:CN=node3
  # With logins, SQS needs a key for the users' secrets. To enable it, set SQS_LISTENERS=:9324 and a random SQS_KEY.
  KAFKA_DRAVE_SQS_LISTENERS: ${SQS_LISTENERS:-}
  KAFKA_DELEGATION_TOKEN_SECRET_KEY: ${SQS_KEY:-}
  # `docker compose exec node1 drave …` uses the context that is mounted below, and so the node's own certificate.
  XDG_CONFIG_HOME: /etc
  DRAVE_CONTEXT: node

services:
  node1:
    environment: *settings
    healthcheck: *healthcheck
    volumes:
      - ${CERTIFICATES:-./certificates}/ca.pem:/certificates/ca.pem:ro
      - ${CERTIFICATES:-./certificates}/node1.pem:/certificates/node.pem:ro
      - ./packaging/compose/node.properties:/etc/drave/contexts/node.properties:ro

  node2:
    environment: *settings
    healthcheck: *healthcheck
    volumes:
      - ${CERTIFICATES:-./certificates}/ca.pem:/certificates/ca.pem:ro
      - ${CERTIFICATES:-./certificates}/node2.pem:/certificates/node.pem:ro
      - ./packaging/compose/node.properties:/etc/drave/contexts/node.properties:ro

  node3:
    environment: *settings
    healthcheck: *healthcheck
    volumes:
      - ${CERTIFICATES:-./certificates}/ca.pem:/certificates/ca.pem:ro
      - ${CERTIFICATES:-./certificates}/node3.pem:/certificates/node.pem:ro
      - ./packaging/compose/node.properties:/etc/drave/contexts/node.properties:ro
