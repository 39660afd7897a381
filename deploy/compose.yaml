# Three nodes of the order service. docs/operate/deploying.md has the commands.
name: orders

x-node: &node
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  restart: unless-stopped
  stop_grace_period: 120s
  read_only: true
  cap_drop: [ALL]
  ulimits:
    nofile: 65536
  logging:
    driver: json-file
    options: { max-size: 50m, max-file: "3" }

x-environment: &environment
  CLUSTER_MEMBERS: http://node1:5001,http://node2:5001,http://node3:5001
  CLUSTER_SECRET: ${CLUSTER_SECRET:?write a secret into deploy/.env}
  # Remove it before you publish a port beyond localhost.
  HTTP_PUBLIC: "true"
  BACKUP_EVERY: 1m
  # The volume is lost with this machine. For a bucket, write s3://BUCKET/PREFIX and the next variables into deploy/.env.
  BACKUP_DIR: ${BACKUP_DIR:-/backups}
  BACKUP_KEEP:
  BACKUP_FOUND_ANYWAY:
  AWS_ENDPOINT_URL:
  AWS_REGION:
  AWS_ACCESS_KEY_ID:
  AWS_SECRET_ACCESS_KEY:
  AWS_ALLOW_HTTP:
  AWS_VIRTUAL_HOSTED_STYLE_REQUEST:
  AWS_CHECKSUM_ALGORITHM:
  AWS_SERVER_SIDE_ENCRYPTION:
  AWS_SSE_KMS_KEY_ID:
  AWS_SSE_CUSTOMER_KEY_BASE64:

# The ports are only on localhost, because the order service authenticates no callers.
services:
  node1:
    <<: *node
    environment:
      <<: *environment
      NODE_ID: node1
    ports: ["127.0.0.1:5001:5001"]
    volumes: ["node1:/data", "backups:/backups"]
  node2:
    <<: *node
    environment:
      <<: *environment
      NODE_ID: node2
    ports: ["127.0.0.1:5002:5001"]
    volumes: ["node2:/data", "backups:/backups"]
  node3:
    <<: *node
    environment:
      <<: *environment
      NODE_ID: node3
    ports: ["127.0.0.1:5003:5001"]
    volumes: ["node3:/data", "backups:/backups"]

volumes:
  node1:
  node2:
  node3:
  backups:
