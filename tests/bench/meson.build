executable('bench-load', 'load.c', 'generator.c', 'orders.c', 'reply_counter.c', include_directories: root,
  link_with: common_lib)
executable('bench-nats', 'nats.c', 'generator.c', 'orders.c', include_directories: root)
executable('bench-consume', 'consume.c', 'generator.c', include_directories: root,
  dependencies: [dependency('hiredis')])
executable('bench-disk', 'disk.c', dependencies: [threads])
executable('bench-hop', 'hop.c')
executable('bench-instructions', 'instructions.c', '../unit/bucketd/mem_disk.c', include_directories: root,
  link_with: [bucket_core_lib, netd_core_lib, proto_lib, common_lib], dependencies: [xxhash])
executable('scale-load', 'scale/load.c', 'generator.c', include_directories: root,
  link_with: [proto_lib, common_lib], dependencies: cc.find_library('m', required: false))
shared_module('scale-clock', 'scale/clock.c', name_prefix: '', include_directories: root,
  c_args: '-Wno-pedantic', dependencies: cc.find_library('dl', required: false))
