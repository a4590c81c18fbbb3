# Configuration of one SierraDB node. Every key is optional. These are the most commonly changed keys; all except dir
# and client_address have their default values. `sierradb --help-config` lists all keys, and
# `sierradb --check-config -c FILE` validates this file. Precedence, from lowest to highest: defaults, this file,
# SIERRADB_<SECTION>_<KEY>, the command line.

# The systemd service always uses this directory, regardless of this key.
dir: /var/lib/sierradb

network:
  # Use 0.0.0.0:9090 to listen on all interfaces.
  client_address: 127.0.0.1:9090
  # Without a password or users, only clients on this machine are served. Put the password here and keep this file
  # private (chmod 640), or put it in a file of its own.
  # password: change-me
  # password_file: /etc/sierradb/password
  # TLS, users and permissions: docs/operate/security.md shows how to create these files.
  # tls_cert_file: /etc/sierradb/tls/server.crt
  # tls_key_file: /etc/sierradb/tls/server.key
  # users_file: /etc/sierradb/tls/users
  max_clients: 10000

# Both apply at the first start. Each bucket is a process with its own log. A small store may begin with 1, and
# `sierradb cluster buckets` splits it later: docs/operate/cluster.md#how-many-buckets. partition.count never changes.
# It limits the number of buckets, and how finely subscribers can divide the work.
bucket:
  count: 4
partition:
  count: 32

append:
  # true: EAPPEND and EMAPPEND must pass EXPECTED_VERSION (empty or a number). XADD with the id * is still accepted.
  strict_versioning: false

segment:
  size_bytes: 256MiB
  compression: true

cache:
  # By default 256MiB, plus 3/16 of the memory above 2.5 GiB as long as the machine can spare it.
  # capacity_bytes: 1GiB
  index_capacity_bytes: 512MiB

# Continuous backup to S3 or a directory: docs/operate/archive.md.
# archive:
#   url: s3://my-bucket/sierradb
#   endpoint: https://s3.eu-central-1.amazonaws.com
#   region: eu-central-1
#   credentials_file: /etc/sierradb/credentials
#   # Or a role (docs/operate/s3.md):
#   # credentials_provider: web_identity
#   # credentials_url: https://sts.eu-central-1.amazonaws.com
#   key_file: /etc/sierradb/archive.key
