# Adds an S3 server to the cluster of docker-compose.yml, for tiered storage and backups:
#
#   docker compose -f docker-compose.yml -f docker-compose.tiered.yml up
#
# Its fixed credentials are for trials only. The server publishes no port.

x-node: &node
  depends_on: [store]
  environment:
    KAFKA_DRAVE_REMOTE_STORAGE_URL: s3://drave
    KAFKA_DRAVE_REMOTE_STORAGE_OPTIONS: endpoint=http://store:8333,allow_http=true,region=us-east-1,access_key_id=drave,secret_access_key=not-a-secret
    KAFKA_DRAVE_REMOTE_STORAGE_NEW_TOPICS_ENABLE: "true"

services:
  node1: *node
  node2: *node
  node3: *node

  # SeaweedFS creates the bucket with its first object. Releases before 4.18 mishandle conditional writes.
  store:
    image: ${STORE_IMAGE:-chrislusf/seaweedfs:4.18}
    entrypoint: /usr/bin/weed
    command: server -dir=/data -ip=store -ip.bind=0.0.0.0 -s3 -master.telemetry=false -master.volumeSizeLimitMB=1024 -volume.max=100
    restart: unless-stopped
    networks: [drave]
    volumes: ["store:/data"]
    environment:
      AWS_ACCESS_KEY_ID: drave
      AWS_SECRET_ACCESS_KEY: not-a-secret
      AWS_EC2_METADATA_DISABLED: "true"

volumes:
  store: {}
