# See unit/marks.c.
check = declare_dependency(dependencies: check, link_args: '-Wl,--wrap=_mark_point',
  link_with: static_library('marks', 'unit/marks.c', build_by_default: false))

subdir('unit')
subdir('sim')
subdir('fuzz')
subdir('bench')
subdir('crash')
