# Configuration of one SierraDB node. Every key may be left out. These are the keys that people change first; all but
# dir and client_address have their default values here. `sierradb --help-config` lists all keys. `sierradb --check-config -c FILE` checks this file and
# names the line of what is wrong. Later ones win: defaults, this file, SIERRADB_<SECTION>_<KEY>, command line.

# The service has its data there whatever stands here.
dir: /var/lib/sierradb

network:
  # 0.0.0.0:9090: all addresses.
  client_address: 127.0.0.1:9090
  # Without a password only clients on this machine are served. It stands here, in a file that others can't read (chmod
  # 640), or alone in a file of its own.
  # password: change-me
  # password_file: /etc/sierradb/password
  # Encryption, and users with rights: docs/security.md says how to make these files.
  # tls_cert_file: /etc/sierradb/tls/server.crt
  # tls_key_file: /etc/sierradb/tls/server.key
  # users_file: /etc/sierradb/tls/users
  max_clients: 10000

# Fixed when the directory is created. One process per bucket: about one or two for each core. partition.count
# bounds how finely subscribers can share the work.
bucket:
  count: 4
partition:
  count: 32

append:
  # true: every append names the version it expects (empty or a number).
  strict_versioning: false

segment:
  size_bytes: 256MiB
  compression: true

cache:
  capacity_bytes: 256MiB
  index_capacity_bytes: 512MiB
