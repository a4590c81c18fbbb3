# The service for systemd, which looks below /usr/lib and /usr/local/lib. Its file is written for /usr/local.
custom_target('service', input: 'sierradb.service', output: 'sierradb.service',
  command: ['sed', 's|/usr/local/|' + get_option('prefix') + '/|', '@INPUT@'], capture: true,
  install: true, install_dir: get_option('prefix') / 'lib' / 'systemd' / 'system')
