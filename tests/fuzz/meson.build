# One target for each line: [name, sources, libraries, mutations for replay.c]. With -Dfuzz=true and
# clang they get libFuzzer; the libraries are instrumented by the project's own meson.build.
fuzz_targets = [
  ['archive', ['archive_fuzz.c'], [archive_formats_lib], 3000],
  ['args', ['args_fuzz.c'], [netd_core_lib, proto_lib, common_lib], 5000],
  ['commit', ['commit_fuzz.c'], [netd_core_lib, proto_lib, common_lib], 5000],
  ['config', ['config_fuzz.c'], [common_lib], 5000],
  ['filter', ['filter_fuzz.c'], [proto_lib, common_lib], 5000],
  ['mdns', ['mdns_fuzz.c'], [netd_core_lib, proto_lib, common_lib], 5000],
  ['pair', ['pair_fuzz.c'], [proto_lib, common_lib], 5000],
  ['peer', ['peer_fuzz.c'], [netd_core_lib, proto_lib, common_lib], 300],
  ['resp', ['resp_fuzz.c'], [resp_lib, common_lib], 5000],
  ['messages', ['messages_fuzz.c'], [proto_lib, common_lib], 5000],
  ['segment', ['segment_fuzz.c', '../unit/bucketd/mem_disk.c'], [bucket_core_lib, common_lib], 300],
  ['index', ['index_fuzz.c', '../unit/bucketd/mem_disk.c'], [bucket_core_lib, common_lib], 300],
  ['run', ['run_fuzz.c', '../unit/bucketd/mem_disk.c'], [bucket_core_lib, common_lib], 2000],
  ['groups', ['groups_fuzz.c'], [bucket_core_lib, proto_lib, common_lib], 5000],
]
fuzz_dependencies = [threads, lz4, xxhash, isal, crypto, msgpack, yaml, jansson]
if get_option('fuzz')
  fuzz_programs = []
  foreach t : fuzz_targets
    fuzz_programs += executable(t[0] + '_fuzz', t[1],
      include_directories: root,
      c_args: '-fsanitize=fuzzer', link_args: '-fsanitize=fuzzer',
      link_with: t[2],
      dependencies: fuzz_dependencies)
  endforeach
  alias_target('fuzz-targets', fuzz_programs)
else
  replay_lib = static_library('replay', 'replay.c', include_directories: root, build_by_default: false)
  foreach t : fuzz_targets
    corpus = meson.current_source_dir() / 'corpus' / t[0]
    test(t[0] + ' replay',
      executable(t[0] + '_replay', t[1], include_directories: root, link_with: [replay_lib] + t[2],
        dependencies: fuzz_dependencies),
      args: [t[0], t[3].to_string()] + (import('fs').is_dir(corpus) ? [corpus] : []),
      suite: 'fuzz', timeout: test_timeout_s)
  endforeach
endif
