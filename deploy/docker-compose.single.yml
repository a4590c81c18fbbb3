# One node on port 9090, its console on http://localhost:9290, its data on a named volume. From the project's folder:
#
#   docker-compose -f deploy/docker-compose.single.yml up -d
#   export REDISCLI_AUTH=$(docker-compose -f deploy/docker-compose.single.yml exec -T sierradb cat /data/password)
#   redis-cli -p 9090 EAPPEND my-stream Hello EXPECTED_VERSION empty PAYLOAD world
#   docker-compose -f deploy/docker-compose.single.yml exec sierradb sierradb status
#
# Clients log in with the password that the node makes at its first start, or with yours, if SIERRADB_NETWORK_PASSWORD
# is set (in the environment or in deploy/.env). For TLS, mount a folder with certificate and key, which user 10001 can
# read, and name both: SIERRADB_NETWORK_TLS_CERT_FILE, SIERRADB_NETWORK_TLS_KEY_FILE (docs/operate/security.md). `down`
# keeps the data, `down -v` removes it. The image brings its own health check: a node is healthy when it answers a
# client's PING and has recovered its buckets. Any configuration key can be set under `environment`.
#
# For a continuous backup, put SIERRADB_ARCHIVE_URL and the other variables below into deploy/.env. Once all data is
# lost, `up` and `exec sierradb sierradb archive restore` bring it back. /backups is for `sierradb backup /backups`, or for
# an archive there. `down -v` removes that volume too, so set SIERRADB_BACKUPS to a folder of the host that user 10001 can
# write to. SIERRADB_KEYS is a folder with the archive's key, seen as /keys.
services:
  sierradb:
    image: sierradb
    build: {context: .., dockerfile: deploy/Dockerfile}
    restart: unless-stopped
    # Longer than supervisor.stop_timeout_ms: what is in flight is answered and synced first.
    stop_grace_period: 30s
    environment:
      SIERRADB_NETWORK_PASSWORD: ${SIERRADB_NETWORK_PASSWORD:-}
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
    ports: ["${SIERRADB_PORT:-9090}:9090", "${SIERRADB_HTTP_PORT:-9290}:9290"]
    volumes: ["data:/data", "${SIERRADB_BACKUPS:-backups}:/backups", "${SIERRADB_KEYS:-keys}:/keys:ro"]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

volumes:
  data:
  backups:
  keys:
