# One libFuzzer target for each line: [name, sources, libraries]. With -Dfuzz=true, clang only; the
# libraries are instrumented by the project's own meson.build.
fuzz_targets = [
  ['args', ['args_fuzz.c'], [netd_core_lib, proto_lib, common_lib]],
  ['config', ['config_fuzz.c'], [common_lib]],
  ['mdns', ['mdns_fuzz.c'], [netd_core_lib, proto_lib, common_lib]],
  ['pair', ['pair_fuzz.c'], [proto_lib, common_lib]],
  ['peer', ['peer_fuzz.c'], [netd_core_lib, proto_lib, common_lib]],
  ['resp', ['resp_fuzz.c'], [resp_lib, common_lib]],
  ['messages', ['messages_fuzz.c'], [proto_lib, common_lib]],
  ['segment', ['segment_fuzz.c', '../unit/bucketd/mem_disk.c'], [bucket_core_lib, common_lib]],
  ['index', ['index_fuzz.c', '../unit/bucketd/mem_disk.c'], [bucket_core_lib, common_lib]],
  ['groups', ['groups_fuzz.c'], [bucket_core_lib, proto_lib, common_lib]],
]
if get_option('fuzz')
  fuzz_programs = []
  foreach t : fuzz_targets
    fuzz_programs += executable(t[0] + '_fuzz', t[1],
      include_directories: root,
      c_args: '-fsanitize=fuzzer', link_args: '-fsanitize=fuzzer',
      link_with: t[2],
      dependencies: [threads, lz4, xxhash, isal, crypto, msgpack, yaml, jansson])
  endforeach
  alias_target('fuzz-targets', fuzz_programs)
endif
