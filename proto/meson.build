proto_lib = static_library('proto', 'archive.c', 'clues.c', 'cursor.c', 'deletion.c', 'extensions.c', 'faults.c',
  'filter.c', 'gaps.c', 'groups.c', 'key.c', 'lineage.c', 'pattern.c', 'messages.c', 'mismatch.c', 'names.c', 'pair.c',
  'recovery_point.c', 'request_ids.c', 'resp_reply.c', 'shelf.c', 'split.c',
  include_directories: root, dependencies: [msgpack, xxhash], link_with: common_lib)
link_lib = static_library('link', 'link.c', 'child.c', 'shelf_map.c', 'stream.c', 'turns.c',
  'client/control.c',
  include_directories: root, dependencies: [uv, nng], link_with: [proto_lib, common_lib])
# A Redis client, for the operator's commands and the console.
resp_client_lib = static_library('resp_client', 'resp_client.c', 'client/commands.c', 'client/push.c',
  'client/scan_reply.c',
  include_directories: root, dependencies: [ssl, crypto], link_with: [proto_lib, common_lib])
