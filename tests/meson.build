# See unit/marks.c.
check = declare_dependency(dependencies: check, link_args: '-Wl,--wrap=_mark_point',
  link_with: static_library('marks', 'unit/marks.c', build_by_default: false))

# UndefinedBehaviorSanitizer's checks of pointers are slow to compile. For the tests' own code, AddressSanitizer's
# checks are enough.
test_code_args = []
if get_option('b_sanitize').contains('undefined')
  test_code_args = ['-fno-sanitize=null,alignment,object-size,pointer-overflow']
endif

# Check ends a test case after 4 s. A deadline only detects a hang (support/timing.py).
test_env = {'CK_TIMEOUT_MULTIPLIER': '30'}
test_timeout_s = 3600

subdir('unit')
subdir('sim')
subdir('fuzz')
subdir('bench')
subdir('crash')

test('wire', find_program('wire/run'), args: ['-m', 'not slow', '-n', '3', '--dist', 'loadfile'],
  env: {'SIERRADB_BUILD': meson.project_build_root()}, depends: [sierradb, netd, bucketd, webd, archived],
  suite: 'wire', is_parallel: false, timeout: test_timeout_s)
