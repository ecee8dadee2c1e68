# Three members on one Docker host, each with a volume of its own:
#
#   docker compose -f deploy/docker-compose.yml up -d --build        (or docker-compose, the older tool)
#   docker compose -f deploy/docker-compose.yml exec kvd1 kvctl endpoint status --cluster
#
# For trying out and for tests: one host is one point of failure. Three hosts: deploy/three-hosts.
# Variables: KVD_IMAGE (its name), KVD_BASE and KVD_PACKAGE (see the Dockerfile), KVD_PORT_1 ... 3 (on the host).
version: "3.8"

x-member: &member
  image: ${KVD_IMAGE:-kvd:latest}
  restart: unless-stopped
  # A leader hands over before it stops, which takes less than a second.
  stop_grace_period: 10s
  read_only: true
  # For kvctl, in `docker compose exec` and `run`.
  tmpfs: ["/tmp"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-environment: &environment
  KVD_INITIAL_CLUSTER: kvd1=http://kvd1:2380,kvd2=http://kvd2:2380,kvd3=http://kvd3:2380
  KVD_INITIAL_CLUSTER_TOKEN: ${KVD_TOKEN:-kvd-compose}
  KVD_INITIAL_CLUSTER_STATE: new
  KVD_LISTEN_PEER_URLS: http://0.0.0.0:2380

services:
  kvd1:
    <<: *member
    build:
      context: ${KVD_CONTEXT:-..}
      dockerfile: deploy/Dockerfile
      args:
        BASE: ${KVD_BASE:-debian:bookworm-slim}
        PACKAGE: ${KVD_PACKAGE:-}
    hostname: kvd1
    environment:
      <<: *environment
      KVD_NAME: kvd1
      KVD_ADVERTISE_CLIENT_URLS: http://kvd1:2379
      KVD_INITIAL_ADVERTISE_PEER_URLS: http://kvd1:2380
    ports: ["127.0.0.1:${KVD_PORT_1:-2379}:2379"]
    volumes: ["kvd1:/var/lib/kvd"]

  kvd2:
    <<: *member
    hostname: kvd2
    environment:
      <<: *environment
      KVD_NAME: kvd2
      KVD_ADVERTISE_CLIENT_URLS: http://kvd2:2379
      KVD_INITIAL_ADVERTISE_PEER_URLS: http://kvd2:2380
    ports: ["127.0.0.1:${KVD_PORT_2:-22379}:2379"]
    volumes: ["kvd2:/var/lib/kvd"]

  kvd3:
    <<: *member
    hostname: kvd3
    environment:
      <<: *environment
      KVD_NAME: kvd3
      KVD_ADVERTISE_CLIENT_URLS: http://kvd3:2379
      KVD_INITIAL_ADVERTISE_PEER_URLS: http://kvd3:2380
    ports: ["127.0.0.1:${KVD_PORT_3:-32379}:2379"]
    volumes: ["kvd3:/var/lib/kvd"]

volumes:
  kvd1:
  kvd2:
  kvd3:
