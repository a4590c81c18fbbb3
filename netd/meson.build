# A certificate and its key: netd and the console serve with them, and a node's start checks them.
certificate_lib = static_library('certificate', 'tls/certificate.c',
  include_directories: root, dependencies: [crypto, ssl], link_with: common_lib)
# The clients' protocol.
resp_lib = static_library('resp', 'resp/inline.c', 'resp/input.c', 'resp/reader.c', 'resp/types.c', 'resp/writer.c',
  include_directories: root, link_with: common_lib)
# What ECLUSTER answers.
cluster_view_lib = static_library('cluster_view', 'cluster/view.c', 'cluster/size_notes.c', 'cluster/zone_notes.c',
  include_directories: root, link_with: [proto_lib, common_lib])
# With hooks for planted bugs: the simulator compiles these again.
netd_planted_sources = files('routing/far.c', 'routing/route.c',
  'transactions/plan.c', 'transactions/transaction.c')
commands_planted_sources = files('commands/commit/commit.c',
  'commands/exec/appends.c', 'commands/groups/read.c', 'commands/range.c')
# All that decides, without sockets, loops and clocks. Whoever links netd.c or the peers brings what env/env.h lists.
netd_core_lib = static_library('netd_core',
  'netd.c', 'services.c',
  'clients/accounts.c', 'clients/client.c', 'clients/clients.c', 'clients/login.c',
  'cluster/changes.c', 'cluster/formats.c', 'cluster/moves.c', 'cluster/positions.c', 'cluster/relay.c',
  'cluster/report.c',
  'commands/acl.c', 'commands/append.c', 'commands/block.c', 'commands/cluster.c', 'commands/command.c',
  'commands/connection.c', 'commands/info.c', 'commands/keys.c', 'commands/lookup.c', 'commands/multi.c',
  'commands/groups/acks.c', 'commands/groups/claims.c', 'commands/groups/info.c',
  'commands/groups/work.c', 'commands/groups/groups.c',
  'commands/query.c', 'commands/read.c', 'commands/rights.c', 'commands/server.c',
  'commands/streams.c', 'commands/stream_report.c', 'commands/subscribe.c', 'commands/table.c',
  'commands/doubts.c', 'commands/unknown.c',
  'commands/deletion.c', 'commands/find.c', 'commands/order/ordered.c', 'commands/order/read.c',
  'commands/exec/conditions.c', 'commands/mistakes.c',
  'commands/exec/keys.c', 'commands/exec/transactions.c', 'commands/exec/watch.c',
  'commands/pubsub.c', 'commands/sentinel.c', 'commands/leader.c', 'commands/erased.c',
  'commands/status.c',
  'commands/args/commit.c', 'commands/commit/build.c', 'commands/commit/state.c', 'commands/groups/schedules.c',
  'commands/order/checkpoints.c', 'order/boundaries.c', 'order/deletions.c', 'cluster/activity.c',
  'commands/act_table.c',
  'peers/alive.c', 'peers/detour.c', 'peers/gossip.c', 'peers/listing.c', 'peers/send.c',
  'peers/peers.c', 'peers/refusals.c',
  'clients/channels.c', 'cluster/contact.c', 'cluster/overloads.c', 'cluster/strain_notes.c', 'cluster/ranks.c',
  'clients/arrivals.c', 'clients/replies.c', 'clients/seen.c', 'clients/strangers.c', 'clients/times.c',
  'clients/transaction.c', 'clients/watches.c',
  'commands/args.c', 'commands/args/scan.c', 'commands/args_streams.c', 'commands/args_subscribe.c',
  'commands/args/deletion.c', 'commands/args/group_config.c', 'commands/args/groups.c',
  'commands/args/xadd.c', 'subscriptions/line.c',
  'commands/args/find.c', 'commands/args/order.c', 'commands/args/query.c', 'subscriptions/ordered.c',
  'discovery/packet.c', 'discovery/schedule.c', 'discovery/table.c',
  'order/filters.c', 'order/history.c', 'order/live.c', 'order/order.c', 'order/places.c',
  'order/promises.c', 'order/reader.c',
  'order/idle_readers.c', 'order/waiter.c',
  'peers/frame.c', 'peers/items.c', 'peers/session.c', 'peers/settings.c',
  'peers/endpoints.c', 'peers/tls.c', 'peers/warnings.c',
  'resp/entry.c', 'resp/events.c',
  'routing/clock.c', 'routing/gather.c', 'routing/replicas.c', 'routing/follow.c', 'routing/line.c', 'routing/router.c',
  'routing/credit.c', 'routing/impatience.c', 'routing/deadlines.c', 'routing/silence.c', 'routing/window.c',
  'routing/fresh.c', 'routing/shelves.c', 'routing/scan_cursor.c', 'routing/slots.c', 'routing/submit.c',
  'subscriptions/hub.c', 'subscriptions/push.c', 'subscriptions/reminders.c', 'subscriptions/subscription.c',
  'subscriptions/caught_up.c', 'subscriptions/wait.c',
  'transactions/admission.c', 'transactions/start.c',
  'transactions/coordinator.c', 'transactions/job.c', 'transactions/operator.c', 'transactions/recovery.c',
  netd_planted_sources, commands_planted_sources,
  'users/acts.c', 'users/redis_names.c', 'users/refusals.c', 'users/equivalent_commands.c',
  'users/user.c', 'users/users.c',
  include_directories: root, dependencies: [crypto, lz4, ssl, xxhash],
  link_with: [cluster_view_lib, resp_lib, proto_lib, common_lib])
# The users file: netd reads it, and so does --check-config.
users_file_lib = static_library('users_file', 'clients/users_file.c',
  include_directories: root, dependencies: [crypto, xxhash], link_with: [netd_core_lib, common_lib])
# The real env, and connections to the other nodes.
peers_lib = static_library('peers', 'env/posix.c',
  'discovery/mdns.c', 'discovery/socket.c', 'peers/dial.c', 'peers/join.c', 'peers/sockets.c', 'peers/wire.c',
  include_directories: root, dependencies: [uv, xxhash, ssl],
  link_with: [netd_core_lib, proto_lib, common_lib])
netd_lib = static_library('netd', 'loop.c', 'shelves.c',
  'clients/accounts_file.c', 'clients/connection.c', 'clients/listener.c', 'clients/opening.c', 'clients/senders.c',
  'clients/sockets.c', 'routing/links.c', 'tls/server.c',
  include_directories: root, dependencies: [uv, ssl],
  link_with: [certificate_lib, users_file_lib, peers_lib, netd_core_lib, link_lib, proto_lib, common_lib])
netd = executable('sierradb-netd', 'main.c', link_args: whole_program,
  include_directories: root, dependencies: [uv, nng, threads, msgpack, yaml, isal, crypto, ssl, xxhash],
  link_with: [netd_lib], install: true, install_dir: get_option('libexecdir') / 'sierradb')
