# A cluster of three nodes on ports 9091, 9092 and 9093: any of them takes any command. Their consoles are on 9291, 9292
# and 9293. From the project's folder:
#
#   docker-compose -f deploy/docker-compose.yml up -d
#   export REDISCLI_AUTH=$(docker-compose -f deploy/docker-compose.yml exec -T node0 cat /secret/password)
#   redis-cli -p 9092 EAPPEND my-stream Hello EXPECTED_VERSION empty PAYLOAD world
#   redis-cli -p 9093 ESCAN my-stream - +
#   docker-compose -f deploy/docker-compose.yml exec node0 sierradb cluster status
#
# `down` keeps the data, `down -v` removes it. The nodes prove to each other that they belong together by a secret:
# the first `up` makes one, on a volume of its own, and beside it the password that clients log in with at all nodes. To
# use yours, set SIERRADB_CLUSTER_SECRET (`openssl rand -hex 32`) and SIERRADB_NETWORK_PASSWORD, in the environment or in
# deploy/.env.
#
# Clients in Sentinel mode are given the containers' IPs, which other containers and a Linux host reach. For clients
# elsewhere, as with Docker Desktop, put SIERRADB_ANNOUNCED0=localhost:9091 and so on into deploy/.env.
#
# For a continuous backup, put SIERRADB_ARCHIVE_URL and the other variables below into deploy/.env. Once all data is
# lost, `up` and `exec node0 sierradb archive restore` bring it back. /backups is for `sierradb backup /backups`, or for
# an archive there. `down -v` removes that volume too, so set SIERRADB_BACKUPS to a folder of the host that user 10001 can
# write to. SIERRADB_KEYS is a folder with the archive's key, seen as /keys.
#
# A further node is one more service like node2, with the next SIERRADB_NODE_INDEX and a volume and ports of its own. It
# joins by itself; SIERRADB_NETWORK_PEERS stays as it is.
#
# All three on one machine survive the death of processes and containers, not of the machine: for that give each node
# a machine of its own (docs/operate/cluster.md, deploy/kubernetes.yaml).
x-node: &node
  image: sierradb
  build: {context: .., dockerfile: deploy/Dockerfile}
  restart: unless-stopped
  # Longer than supervisor.stop_timeout_ms: leadership is handed over, what is in flight is answered and synced.
  stop_grace_period: 30s
  depends_on: {secret: {condition: service_completed_successfully}}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-environment: &environment
  # In the order of node.index. The names are the services', resolved again whenever a container moves.
  SIERRADB_NETWORK_PEERS: node0:9190,node1:9190,node2:9190
  SIERRADB_CLUSTER_SECRET: ${SIERRADB_CLUSTER_SECRET:-}
  SIERRADB_CLUSTER_SECRET_FILE: /secret/cluster
  SIERRADB_NETWORK_PASSWORD: ${SIERRADB_NETWORK_PASSWORD:-}
  SIERRADB_NETWORK_PASSWORD_FILE: /secret/password
  # Off without a URL (docs/operate/archive.md).
  SIERRADB_ARCHIVE_URL: ${SIERRADB_ARCHIVE_URL:-}
  SIERRADB_ARCHIVE_ENDPOINT: ${SIERRADB_ARCHIVE_ENDPOINT:-}
  SIERRADB_ARCHIVE_REGION: ${SIERRADB_ARCHIVE_REGION:-us-east-1}
  SIERRADB_ARCHIVE_KEY_FILE: ${SIERRADB_ARCHIVE_KEY_FILE:-}
  SIERRADB_ARCHIVE_OLD_KEYS_FILE: ${SIERRADB_ARCHIVE_OLD_KEYS_FILE:-}
  SIERRADB_ARCHIVE_CA_FILE: ${SIERRADB_ARCHIVE_CA_FILE:-}
  SIERRADB_ARCHIVE_CREDENTIALS_FILE: ${SIERRADB_ARCHIVE_CREDENTIALS_FILE:-}
  SIERRADB_ARCHIVE_CREDENTIALS_PROVIDER: ${SIERRADB_ARCHIVE_CREDENTIALS_PROVIDER:-}
  SIERRADB_ARCHIVE_CREDENTIALS_URL: ${SIERRADB_ARCHIVE_CREDENTIALS_URL:-}
  SIERRADB_ARCHIVE_PROXY: ${SIERRADB_ARCHIVE_PROXY:-}
  SIERRADB_ARCHIVE_VIRTUAL_HOSTED: ${SIERRADB_ARCHIVE_VIRTUAL_HOSTED:-}
  SIERRADB_ARCHIVE_SSE: ${SIERRADB_ARCHIVE_SSE:-}
  SIERRADB_ARCHIVE_SSE_KMS_KEY_ID: ${SIERRADB_ARCHIVE_SSE_KMS_KEY_ID:-}
  SIERRADB_ARCHIVE_TIMEOUT_MS: ${SIERRADB_ARCHIVE_TIMEOUT_MS:-}
  SIERRADB_ARCHIVE_STORAGE_KEEPS_MS: ${SIERRADB_ARCHIVE_STORAGE_KEEPS_MS:-}
  AWS_ACCESS_KEY_ID: ${SIERRADB_AWS_ACCESS_KEY_ID:-}
  AWS_SECRET_ACCESS_KEY: ${SIERRADB_AWS_SECRET_ACCESS_KEY:-}
  AWS_ROLE_ARN: ${SIERRADB_AWS_ROLE_ARN:-}
  AWS_WEB_IDENTITY_TOKEN_FILE: ${SIERRADB_AWS_WEB_IDENTITY_TOKEN_FILE:-}

services:
  # Makes the nodes' secret and the clients' password where there are none yet, and ends.
  secret:
    image: sierradb
    build: {context: .., dockerfile: deploy/Dockerfile}
    entrypoint:
      - sh
      - -euc
      - |
        umask 077
        make() { [ -s "$$1" ] || { od -An -v -tx1 -N32 /dev/urandom | tr -d ' \n' >/data/new; mv /data/new "$$1"; }; }
        make /data/cluster
        make /data/password
    healthcheck: {disable: true}
    network_mode: none
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    volumes: ["secret:/data"]
  node0:
    <<: *node
    environment:
      <<: *environment
      SIERRADB_NODE_INDEX: 0
      SIERRADB_NETWORK_ANNOUNCED_ADDRESS: ${SIERRADB_ANNOUNCED0:-}
    ports: ["${SIERRADB_PORT0:-9091}:9090", "${SIERRADB_HTTP_PORT0:-9291}:9290"]
    volumes: ["data0:/data", "secret:/secret:ro", "${SIERRADB_BACKUPS:-backups}:/backups", "${SIERRADB_KEYS:-keys}:/keys:ro"]
  node1:
    <<: *node
    environment:
      <<: *environment
      SIERRADB_NODE_INDEX: 1
      SIERRADB_NETWORK_ANNOUNCED_ADDRESS: ${SIERRADB_ANNOUNCED1:-}
    ports: ["${SIERRADB_PORT1:-9092}:9090", "${SIERRADB_HTTP_PORT1:-9292}:9290"]
    volumes: ["data1:/data", "secret:/secret:ro", "${SIERRADB_BACKUPS:-backups}:/backups", "${SIERRADB_KEYS:-keys}:/keys:ro"]
  node2:
    <<: *node
    environment:
      <<: *environment
      SIERRADB_NODE_INDEX: 2
      SIERRADB_NETWORK_ANNOUNCED_ADDRESS: ${SIERRADB_ANNOUNCED2:-}
    ports: ["${SIERRADB_PORT2:-9093}:9090", "${SIERRADB_HTTP_PORT2:-9293}:9290"]
    volumes: ["data2:/data", "secret:/secret:ro", "${SIERRADB_BACKUPS:-backups}:/backups", "${SIERRADB_KEYS:-keys}:/keys:ro"]

volumes:
  secret:
  backups:
  keys:
  data0:
  data1:
  data2:
