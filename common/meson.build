common_lib = static_library('common',
  'address.c', 'archive_url.c', 'buf.c', 'config.c', 'config_archive.c', 'config_file.c', 'config_finish.c',
  'config_toml.c', 'config_value.c', 'crc32c.c', 'err.c', 'event_tags.c', 'generation.c', 'glob.c', 'heap.c', 'merge.c',
  'hash_index.c', 'json_quote.c', 'log.c', 'name_hash.c', 'name_set.c', 'opener.c',
  'operator_key.c', 'placement.c', 'priority.c', 'retention.c',
  'placement_zones.c', 'portable.c', 'resources.c', 'roster.c', 'sandbox.c', 'stream_name.c', 'timers.c', 'utf8.c',
  'uuid.c', 'datadir_write.c', 'cli/progress.c', 'cli/table.c', 'cli/terminal.c', 'cli/text.c', 'cli/time_text.c',
  include_directories: root,
  dependencies: [yaml, isal, crypto, threads, xxhash])
