# What decides; the shell below does (checked by tests/check_core_symbols.py).
supervisor_core_lib = static_library('supervisor_core',
  'node/allowance.c', 'node/group_figures.c',
  'node/introduce.c', 'node/metrics.c', 'node/patience.c', 'node/ready.c', 'node/stats.c', 'node/supervisor.c',
  'node/first_start.c', 'node/split_rules.c',
  include_directories: root, link_with: [proto_lib, common_lib])
supervisor_files_lib = static_library('supervisor_files',
  'node/datadir.c', 'node/meta.c', 'node/meta_plan.c', 'node/meta_split.c',
  'node/original.c', 'node/password.c', 'node/swap.c',
  'files/verify_erased.c', 'files/verify_index.c',
  'files/verify_positions.c',
  'operator/archive_lines.c',
  'files/aside.c', 'files/escaped.c', 'operator/cluster_status.c',
  'operator/event_line.c', 'operator/event_line_parse.c', 'operator/json_text.c', 'operator/reply_text.c',
  'operator/status.c', 'client/deletion_row.c', 'operator/leaving.c', 'operator/repeat.c',
  'operator/event_fields.c', 'operator/group_list.c', 'operator/paths.c', 'operator/placeholders.c',
  'operator/parked_notes.c', 'operator/schedules.c', 'node/stats.c',
  include_directories: root, dependencies: [jansson], link_with: [supervisor_core_lib, proto_lib, common_lib])
# Asks a running node, and writes its answers as JSON.
operator_lib = static_library('operator', 'files/sums.c', 'node/stats.c', 'operator/answer_json.c',
  'operator/archive_json.c', 'operator/lossy_json.c', 'operator/split_json.c',
  'node/original.c', 'operator/control_client.c', 'operator/explain.c',
  include_directories: root, dependencies: [jansson, crypto], link_with: [link_lib, proto_lib, common_lib])
sierradb = executable('sierradb', 'main.c', 'check_files.c', 'check_reload.c',
  '../archived/object/key.c', '../archived/object/key_file.c',
  '../archived/storage/access.c', '../archived/storage/credentials.c',
  'backup/align.c', 'backup/cut.c', 'backup/divide.c', 'backup/offline.c', 'backup/prefix.c',
  'backup/accept_loss.c', 'backup/lost_events.c', 'backup/lost_groups.c', 'backup/lost_names.c',
  'backup/lost_timers.c', 'backup/reconcile.c', 'backup/refill.c', 'backup/refill_log.c', 'backup/remnants.c',
  'backup/archive.c', 'backup/divergence.c', 'backup/result.c',
  'backup/lineage.c', 'backup/members.c', 'backup/unpacking.c',
  'backup/lifetimes.c', 'backup/schedules.c', 'backup/choosing.c',
  'backup/source.c', 'backup/store.c', 'backup/target.c', 'backup/unsettled.c', 'backup/until.c',
  'backup/adopt.c', 'backup/backup.c', 'backup/copy.c', 'backup/names.c',
  'backup/partial.c', 'backup/points.c', 'backup/restore.c',
  'files/dump.c', 'files/run_files.c', 'files/table_files.c',
  'files/dump_groups.c', 'files/dump_json.c', 'files/running.c',
  'files/dump_prepares.c', 'files/restored.c', 'files/tree.c', 'files/unused.c',
  'files/verify_bucket.c', 'files/verify_links.c', 'files/verify_streams.c', 'files/whole_end.c',
  'node/archive.c', 'node/archive_next.c', 'node/archive_stop.c', 'node/empty_node.c', 'node/life.c',
  'node/control.c', 'node/gather.c', 'node/grow.c', 'node/join.c', 'node/node.c', 'node/ports.c',
  'node/launch.c', 'node/live_files.c', 'node/reload.c', 'node/notify.c', 'node/process.c', 'node/report.c',
  'node/log_end.c', 'node/requests.c', 'node/roll_call.c', 'node/shares.c', 'node/shelves.c', 'node/split.c',
  'node/note.c', 'node/upgrade.c', 'node/usage.c', 'node/helpers.c',
  'operator/append.c', 'operator/append_batch.c', 'operator/append_report.c', 'operator/buckets.c',
  'operator/change.c', 'operator/commands.c', 'operator/completion.c', 'operator/config_show.c',
  'operator/connection.c', 'operator/help.c', 'operator/interrupt.c',
  'operator/manual.c', 'operator/newest.c', 'operator/operate.c', 'operator/tasks.c',
  'operator/options.c', 'operator/remote.c', 'operator/run.c', 'operator/status_run.c', 'operator/status_wait.c',
  'operator/selection.c', 'operator/sources.c', 'operator/tail.c', 'operator/top.c', 'operator/verify.c',
  'client/deletion_log.c',
  'client/deletions.c', 'client/events.c', 'client/find.c', 'operator/metrics_json.c',
  'client/group_show.c', 'client/group_target.c', 'client/groups.c',
  'client/search.c', 'client/streams.c', 'client/transactions.c',
  c_args: '-DSIERRADB_LIBEXEC_DIR="' + get_option('prefix') / get_option('libexecdir') / 'sierradb' + '"',
  include_directories: root, dependencies: [uv, jansson, threads, crypto],
  link_with: [supervisor_core_lib, log_files_lib, supervisor_files_lib, operator_lib, bucket_core_lib, link_lib,
    resp_client_lib, certificate_lib, users_file_lib,
    proto_lib, common_lib],
  install: true)

# The man page and the completions for shells come from the program's own table. One that is built for another kind of
# processor can't print them here: they are the same in any other build.
if meson.can_run_host_binaries()
  foreach made : [['man', 'sierradb.1', get_option('mandir') / 'man1'],
      ['bash', 'sierradb.bash', get_option('datadir') / 'bash-completion' / 'completions'],
      ['zsh', '_sierradb', get_option('datadir') / 'zsh' / 'site-functions']]
    custom_target(made[0] + '-page', output: made[1], command: [sierradb, '--print', made[0]], capture: true,
      install: true, install_dir: made[2])
  endforeach
endif
