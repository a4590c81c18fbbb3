# The core: deterministic, no clock, threads, sockets or files (checked by tests/check_core_symbols.py).
bucket_core_sources = [
  'core/bucket.c', 'core/deleting.c', 'core/repairs.c', 'core/replica.c', 'core/stats.c',
  'core/division.c', 'core/division_prepare.c', 'core/dispatch.c', 'core/env.c', 'core/merging.c',
  'core/stalls.c', 'core/timed_disk.c',
  'core/derived/derived.c',
  'core/deletion/deletions.c', 'core/deletion/erasures.c', 'core/deletion/erased.c',
  'core/events/answers.c', 'core/events/append.c', 'core/events/commit.c', 'core/events/gate.c',
  'core/events/order.c', 'core/events/query.c', 'core/events/request_queue.c', 'core/events/requests.c',
  'core/events/skips.c', 'core/events/stamps.c', 'core/events/streams.c', 'core/events/transactions.c',
  'core/events/bisect.c', 'core/events/needs.c', 'core/events/trims.c', 'core/events/versions.c',
  'core/timers/table.c',
  'core/search/search.c', 'core/search/sieve.c',
  'core/consumers/acks.c', 'core/consumers/batch.c', 'core/consumers/lag.c', 'core/consumers/metrics.c',
  'core/consumers/decide.c', 'core/consumers/parked.c', 'core/consumers/start.c', 'core/consumers/tasks.c',
  'core/write/checks.c', 'core/write/conditions.c', 'core/write/deletes.c', 'core/write/duplicates.c',
  'core/write/expiry.c', 'core/write/firing.c', 'core/write/picks.c', 'core/write/retention.c',
  'core/write/max_age.c', 'core/write/schedules.c', 'core/write/store.c',
  'core/transactions/claims.c', 'core/transactions/outcome.c', 'core/transactions/overdue.c',
  'core/transactions/prepare.c', 'core/transactions/settle.c', 'core/transactions/settlements.c',
  'core/transactions/waiters.c',
  'core/groups/changes.c', 'core/groups/decision.c', 'core/groups/describe.c', 'core/groups/file.c',
  'core/groups/give.c', 'core/groups/known.c', 'core/groups/ledger.c', 'core/groups/rules.c', 'core/groups/state.c',
  'core/groups/chains.c', 'core/groups/free.c', 'core/groups/tags.c', 'core/groups/wakeups.c',
  'core/holds/carry.c', 'core/holds/file.c', 'core/holds/holds.c',
  'core/index/begun.c', 'core/index/bloom.c', 'core/index/catalog.c', 'core/index/check.c',
  'core/index/expect.c', 'core/index/find.c', 'core/index/ids.c',
  'core/index/format.c', 'core/index/index.c', 'core/index/memory.c', 'core/index/names.c',
  'core/index/building.c', 'core/index/read.c', 'core/index/segment_files.c',
  'core/index/summaries.c', 'core/index/summary.c', 'core/index/term_table.c',
  'core/index/terms.c', 'core/index/walk.c', 'core/index/write.c',
  'core/log/batch.c', 'core/log/decode.c', 'core/log/deletion.c', 'core/log/event.c',
  'core/log/entries.c', 'core/log/front.c', 'core/log/history.c',
  'core/log/log.c', 'core/log/newest.c', 'core/log/recent.c', 'core/log/record.c', 'core/log/recover.c',
  'core/log/scan.c', 'core/log/space.c', 'core/log/start.c', 'core/log/tail.c',
  'core/log/prepare.c', 'core/log/snapshot.c',
  'core/log/uncommitted.c', 'core/log/verify.c',
  'core/log/write.c',
  'core/pager/cache.c', 'core/pager/cursor.c', 'core/pager/files.c', 'core/pager/pager.c',
  'core/scan/backwards.c', 'core/scan/listed.c', 'core/scan/merged.c', 'core/scan/partition.c', 'core/scan/stream.c',
  'core/scan/fetch.c', 'core/scan/pace.c', 'core/scan/reader.c', 'core/scan/source.c',
  'core/scan/by_id.c', 'core/scan/candidates.c', 'core/scan/match.c', 'core/scan/positions.c',
  'core/scan/old.c', 'core/scan/ordered.c', 'core/scan/seek.c', 'core/scan/share.c',
  'core/runs/bundle.c', 'core/runs/directory.c', 'core/runs/erase.c', 'core/runs/file.c', 'core/runs/merge.c',
  'core/runs/pace.c',
  'core/runs/runs.c', 'core/runs/sorter.c', 'core/runs/upkeep.c', 'core/runs/writer.c',
  'core/tables/directory.c', 'core/tables/file.c', 'core/tables/load.c', 'core/tables/merge.c',
  'core/tables/plan.c', 'core/tables/scheduler.c', 'core/tables/tables.c',
  'core/raft/catchup.c', 'core/raft/changes.c', 'core/raft/election.c', 'core/raft/follow.c', 'core/raft/lead.c',
  'core/raft/members.c', 'core/raft/peers.c', 'core/raft/raft.c', 'core/raft/roles.c', 'core/raft/state.c',
  'core/raft/ticks.c', 'core/raft/birth.c', 'core/raft/pair.c',
  'core/repair/aside.c', 'core/repair/build.c', 'core/repair/emptying.c', 'core/repair/lend.c',
  'core/repair/notes.c', 'core/repair/purge.c', 'core/repair/reclaim.c', 'core/repair/unreadable.c',
  'core/repair/repair.c', 'core/repair/rewrite.c', 'core/repair/salvage.c', 'core/repair/scrub.c',
  'core/repair/staged.c',
]
bucket_core_lib = static_library('bucket_core', bucket_core_sources,
  include_directories: root,
  dependencies: [xxhash, isal, lz4, msgpack], link_with: proto_lib)

# The same with bugs that a test can switch on (core/planted.h).
if '-DPLANTED_BUGS' in get_option('c_args')
  bucket_core_planted_lib = bucket_core_lib
else
  bucket_core_planted_lib = static_library('bucket_core_planted', bucket_core_sources,
    include_directories: root,
    c_args: ['-DPLANTED_BUGS'],
    dependencies: [xxhash, isal, lz4, msgpack], link_with: proto_lib,
    build_by_default: false)
endif

# What lies between the core and netd, and is pure, too.
bucket_relay_lib = static_library('bucket_relay', 'relay.c', 'report.c', 'settings.c',
  include_directories: root, link_with: [proto_lib, common_lib])
bucketd = executable('sierradb-bucketd', 'main.c', 'disk_direct.c', 'disk_posix.c', 'env_posix.c', 'flusher.c',
  'background.c', include_directories: root, link_args: whole_program,
  dependencies: [uv, threads],
  link_with: [bucket_core_lib, bucket_relay_lib, link_lib, proto_lib, common_lib],
  install: true, install_dir: get_option('libexecdir') / 'sierradb')
