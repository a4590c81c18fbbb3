# The decisions (checked by tests/check_core_symbols.py).
archive_core_lib = static_library('archive_core',
  'core/cycles.c', 'core/dispatch.c', 'core/erasure.c', 'core/listing.c', 'core/maintenance.c', 'core/name.c',
  'core/ownership.c', 'core/peer.c', 'core/plan.c', 'core/repair.c', 'core/scrub.c', 'core/shipper.c', 'core/stop.c',
  'core/succession.c', 'core/versions.c', 'core/work.c',
  include_directories: root, link_with: [proto_lib, common_lib])
# Formats and files, without a network.
archive_formats_lib = static_library('archive_formats',
  'object/key.c', 'object/key_file.c', 'object/members.c', 'object/object.c',
  'storage/access.c', 'storage/credentials.c', 'storage/reply.c',
  'storage/directory.c', 'storage/failure.c', 'storage/retry.c', 'storage/sign.c',
  include_directories: root, dependencies: [crypto, expat, jansson, lz4, threads],
  link_with: [archive_core_lib, bucket_core_lib, common_lib])
archived = executable('sierradb-archived', 'main.c',
  'ship/bucket.c', 'ship/cache.c', 'ship/daemon.c', 'ship/fetch.c', 'ship/key_files.c', 'ship/local.c',
  'ship/lookout.c', 'ship/peer_reader.c', 'ship/recorder.c', 'ship/workers.c',
  'storage/http.c', 'storage/members.c', 'storage/provider.c', 'storage/renewal.c',
  'storage/s3.c', 'storage/storage.c',
  'tools/archive.c', 'tools/check.c', 'tools/fetcher.c', 'tools/forks.c', 'tools/generations.c',
  'tools/journal.c', 'tools/log_writer.c', 'tools/rebuild.c', 'tools/survey.c', 'tools/unpack.c',
  include_directories: root, dependencies: [uv, threads, jansson, crypto, curl, expat, xxhash],
  link_with: [archive_formats_lib, log_files_lib, link_lib, proto_lib, common_lib],
  install: true, install_dir: get_option('libexecdir') / 'sierradb')
