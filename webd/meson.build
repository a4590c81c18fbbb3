# The web console: its pages are compiled in.
web_pages = custom_target('web-pages',
  input: files('../web/index.html', '../web/style.css', '../web/icon.svg', '../web/app.js', '../web/parts.js',
    '../web/archive.js', '../web/deletions.js', '../web/groups.js', '../web/holds.js', '../web/workers.js',
    '../web/ordered.js', '../web/projections.js', '../web/schedules.js',
    '../web/node.js', '../web/now.js', '../web/cluster.js', '../web/streams.js', '../web/live.js',
    '../web/figures.js', '../web/metrics.js', '../web/events.js',
    '../web/charts.js', '../web/find.js', '../web/json.js', '../web/names.js', '../web/search.js', '../web/stream.js',
    '../web/transaction.js', '../web/write.js'),
  output: 'pages.c',
  command: [find_program('embed.py'), '@OUTPUT@', '@INPUT@'])
webd = executable('sierradb-webd', 'main.c', 'answer.c', 'follow.c', 'gate.c', 'health.c', 'netd.c', 'renewal.c',
  'past.c', 'sampler.c', 'sessions.c', web_pages,
  include_directories: root, dependencies: [uv, threads, jansson, microhttpd, crypto, isal],
  link_with: [certificate_lib, operator_lib, resp_client_lib, link_lib, proto_lib, common_lib],
  install: true, install_dir: get_option('libexecdir') / 'sierradb')
