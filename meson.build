project('sierradb', 'c',
  version: '0.8.0',
  license: 'Apache-2.0',
  meson_version: '>=1.0.0',
  default_options: ['warning_level=3', 'buildtype=debugoptimized', 'b_pie=true'])

cc = meson.get_compiler('c')
# The option c_std knows this name only from meson 1.4 on.
if not cc.has_argument('-std=gnu23')
  error('SierraDB needs GCC 14 or clang 18, or newer, and this is @0@ @1@: build on Debian 13, or set CC'.format(
    cc.get_id(), cc.version()))
endif
add_project_arguments('-std=gnu23', language: 'c')
add_project_arguments(cc.get_supported_arguments([
  '-Wshadow', '-Wconversion', '-Wswitch-enum', '-Wstrict-prototypes', '-Wvla',
  '-Wmissing-prototypes', '-Wno-gnu-zero-variadic-macro-arguments',
  '-fstack-protector-strong', '-fno-strict-aliasing',
]), language: 'c')
add_project_arguments('-D_GNU_SOURCE', '-DSIERRADB_VERSION="' + meson.project_version() + '"',
  language: 'c')
# Hardening. _FORTIFY_SOURCE needs the optimiser, and hides calls from the sanitizers. A distribution's own level stays.
add_project_link_arguments(cc.get_supported_link_arguments('-Wl,-z,relro', '-Wl,-z,now'), language: 'c')
if get_option('optimization') in ['1', '2', '3', 's'] and get_option('b_sanitize') == 'none' and not get_option('fuzz')
  if (not ' '.join(get_option('c_args')).contains('_FORTIFY_SOURCE')
      and cc.get_define('_FORTIFY_SOURCE', args: '-O2') == '')
    add_project_arguments('-D_FORTIFY_SOURCE=2', language: 'c')
  endif
endif
if get_option('fuzz') # libraries report their coverage; the targets bring libFuzzer itself
  add_project_arguments('-fsanitize=fuzzer-no-link', language: 'c')
  add_project_link_arguments('-fsanitize=fuzzer-no-link', language: 'c')
endif

# netd and bucketd are optimised as whole programs: a process that wakes up finds little of its code in the processor's
# caches, and so it needs less of it. Objects have plain code, too, so that all other programs are linked quickly.
whole_program = []
if cc.get_id() == 'gcc' and get_option('optimization') in ['2', '3'] and not get_option('b_lto')
  add_project_arguments('-flto', '-ffat-lto-objects', '-fno-plt', language: 'c')
  add_project_link_arguments('-fno-lto', language: 'c')
  whole_program = ['-flto', '-flto=auto'] # only the first takes -fno-lto back
endif

nng = cc.find_library('nng')
msgpack = dependency('msgpack-c', 'msgpack') # Debian 13 and 12
uv = dependency('libuv')
lz4 = dependency('liblz4')
xxhash = dependency('libxxhash')
isal = dependency('libisal')
yaml = dependency('yaml-0.1')
jansson = dependency('jansson')
crypto = dependency('libcrypto')
ssl = dependency('libssl')
curl = dependency('libcurl', version: '>=7.84')
expat = dependency('expat')
microhttpd = dependency('libmicrohttpd')
threads = dependency('threads')
check = dependency('check', required: get_option('tests'))

root = include_directories('.')

# Dependency order: common <- proto <- cores <- daemons. A folder may use only what stands above it.
subdir('common')
subdir('proto')
subdir('bucketd')
subdir('netd')
subdir('supervisor')
subdir('webd')
subdir('archived')
subdir('deploy')
if check.found()
  subdir('tests')
endif

# The cores are deterministic, and stay so: a call to the clock, a socket, a thread or a file in one of
# them fails the build. The compiler knows the nm for what it makes.
nm = run_command(cc.cmd_array(), '-print-prog-name=nm', check: true).stdout().strip()
custom_target('core-symbols',
  input: [bucket_core_lib, proto_lib, resp_lib, netd_core_lib, supervisor_core_lib, archive_core_lib],
  output: 'core-symbols.stamp',
  command: [find_program('tests/check_core_symbols.py'), '--nm', find_program(nm),
    '--stamp', '@OUTPUT@', '@INPUT@'],
  build_by_default: true)
