# Three members on one machine, to try out a cluster. First create their credentials in this directory:
#   rowlock cert init --dir ca
#   rowlock cert issue --ca ca --member --name server --host n1,n2,n3,localhost
#   mkdir credentials && mv server.pem credentials/tls.crt && mv server.key credentials/tls.key && cp ca/ca.pem credentials/ca.crt
#   rowlock token new --out credentials/token
#   docker run --rm -v "$PWD/credentials:/credentials:z" docker.io/library/busybox chown -R 65532 /credentials
# The last command gives the files to the containers' user, whose ID on the host differs if Docker is rootless. Then:
#   docker compose up --build --detach
#   docker compose exec n1 rowlock cluster members
name: rowlock

x-member: &member
  # No image name: each service gets its own tag, because concurrent builds of one tag can fail. They share the build cache.
  build:
    context: ..
    dockerfile: deploy/Containerfile
  command:
    - server
    - --data-dir=/data
    - --api-addr=:7300
    - --raft-addr=:7301
    - --http-addr=:7302
    - --join=n1,n2,n3
    - --bootstrap-expect=3
  restart: unless-stopped
  # Time to transfer leadership, finish in-flight requests and write a final checkpoint.
  stop_grace_period: 30s
  cap_drop: [ALL]
  security_opt: [no-new-privileges:true]
  healthcheck:
    test: [CMD, rowlock, cluster, status]
    interval: 10s
    timeout: 5s
    start_period: 60s

services:
  n1:
    <<: *member
    environment: {ROWLOCK_NODE_ID: n1, ROWLOCK_ADVERTISE_HOST: n1}
    ports: ["127.0.0.1:7300:7300", "127.0.0.1:7302:7302"]
    volumes: [n1:/data, ./credentials:/etc/rowlock/credentials:ro]
  n2:
    <<: *member
    environment: {ROWLOCK_NODE_ID: n2, ROWLOCK_ADVERTISE_HOST: n2}
    ports: ["127.0.0.1:7310:7300", "127.0.0.1:7312:7302"]
    volumes: [n2:/data, ./credentials:/etc/rowlock/credentials:ro]
  n3:
    <<: *member
    environment: {ROWLOCK_NODE_ID: n3, ROWLOCK_ADVERTISE_HOST: n3}
    ports: ["127.0.0.1:7320:7300", "127.0.0.1:7322:7302"]
    volumes: [n3:/data, ./credentials:/etc/rowlock/credentials:ro]

volumes:
  n1:
  n2:
  n3:
