sim_world = static_library('sim_world', 'disk.c', 'disk_tree.c', 'fiber.c', 'node.c', 'sched.c', 'trace.c',
  include_directories: root, c_args: test_code_args, dependencies: xxhash,
  build_by_default: false).extract_all_objects(recursive: false)

# Whole clusters in a simulated world (tests/sim/run).
csim = executable('csim',
  'cluster/cl_client.c', 'cluster/cl_copies.c', 'cluster/cl_damage.c', 'cluster/cl_durable.c',
  'cluster/cl_faults.c', 'cluster/cl_filter.c', 'cluster/cl_finish.c',
  'cluster/cl_fresh.c', 'cluster/cl_planted_router.c', 'cluster/cl_gone.c', 'cluster/cl_grow.c',
  'cluster/cl_delete.c', 'cluster/cl_harm.c', 'cluster/cl_oracle_delete.c', 'cluster/cl_oracle_erase.c',
  'cluster/model_delete.c',
  'cluster/cl_links.c', 'cluster/cl_lose.c', 'cluster/cl_main.c', 'cluster/cl_net.c', 'cluster/cl_netd.c',
  'cluster/cl_node.c', 'cluster/cl_neighbour.c', 'cluster/cl_oracle_order.c', 'cluster/cl_positions.c',
  'cluster/cl_readers.c', 'cluster/cl_oracle_divide.c', '../../supervisor/files/verify_positions.c',
  'cluster/cl_zones.c',
  'cluster/cl_cross.c', 'cluster/cl_neighbour_holds.c', 'cluster/cl_oracle_cross.c', 'cluster/cl_oracle_serial.c',
  'cluster/cl_swarm_cross.c', 'cluster/model_cross.c',
  'cluster/cl_oracle_tags.c', 'cluster/cl_swarm_tags.c', 'cluster/cl_tags.c', 'cluster/model_tags.c',
  'cluster/cl_groups.c', 'cluster/cl_oracle_groups.c', 'cluster/cl_worker.c',
  'cluster/cl_oracle.c', 'cluster/cl_oracle_append.c', 'cluster/cl_oracle_image.c', 'cluster/cl_oracle_log.c',
  'cluster/cl_oracle_read.c', 'cluster/cl_oracle_rewind.c', 'cluster/cl_oracle_voters.c', 'cluster/cl_planted.c',
  'cluster/cl_requests.c', 'cluster/cl_run.c', 'cluster/cl_subscribe.c', 'cluster/cl_swarm.c', 'cluster/cl_workload.c',
  'cluster/cl_world.c', 'cluster/model.c',
  objects: sim_world,
  include_directories: root,
  c_args: test_code_args,
  link_with: [bucket_core_lib, netd_core_lib, proto_lib, common_lib],
  dependencies: [xxhash])
test('cluster sim', csim, args: ['--seeds', '20'], suite: 'sim', timeout: test_timeout_s)
test('cluster sim determinism', csim, args: ['--seeds', '10', '--check-determinism'],
  suite: 'sim', timeout: test_timeout_s)

# Whole nodes, whose clients speak RESP (tests/sim/run --nodes).
sim_nodes = static_library('sim_nodes',
  'nodes/actor.c', 'nodes/crowds.c', 'nodes/deadlines.c', 'nodes/faults.c', 'nodes/lasting.c', 'nodes/machine.c',
  'nodes/commits.c', 'nodes/oracle.c', 'nodes/queues.c', 'nodes/replica.c',
  'nodes/roles.c', 'nodes/socket.c', 'nodes/wire.c', 'nodes/wire_absent.c', 'nodes/world.c',
  'nodes/fences.c', 'nodes/secrets.c', 'nodes/splits.c', 'nodes/staging.c', 'nodes/empty.c', 'nodes/starts.c',
  include_directories: root, c_args: test_code_args, dependencies: [crypto, lz4, ssl, xxhash],
  build_by_default: false).extract_all_objects(recursive: false)
nodes_sim = executable('nodes-sim', 'nodes/main.c',
  objects: [sim_world, sim_nodes],
  include_directories: root,
  c_args: test_code_args,
  link_with: [bucket_core_lib, bucket_relay_lib, netd_core_lib, supervisor_core_lib, proto_lib, common_lib],
  dependencies: [crypto, lz4, ssl, xxhash])
test('nodes sim', nodes_sim, args: ['--seeds', '10', '--check-determinism'], suite: 'sim', timeout: test_timeout_s)

# A large cluster without faults, for what it costs (tests/sim/scale).
scale = executable('scale-sim',
  'large/sc_calls.c', 'large/sc_main.c', 'large/sc_reader.c', 'large/sc_world.c',
  objects: [sim_world, sim_nodes],
  include_directories: root,
  c_args: test_code_args,
  link_with: [bucket_core_lib, bucket_relay_lib, netd_core_lib, supervisor_core_lib, proto_lib, common_lib],
  dependencies: [crypto, lz4, ssl, xxhash])
test('scale sim', scale,
  args: ['--nodes', '5', '--buckets', '8', '--partitions', '64', '--seconds', '3', '--kills', '2'],
  suite: 'sim', timeout: test_timeout_s)

# The archive's core, against a storage that fails (tests/sim/run --archive).
test('archive sim', executable('archive-sim',
    'archive/health.c', 'archive/log.c', 'archive/main.c', 'archive/node.c', 'archive/oracle.c',
    'archive/versions.c', 'archive/worker.c',
    include_directories: root, c_args: test_code_args, link_with: [archive_core_lib, proto_lib, common_lib]),
  args: ['--seeds', '5'], suite: 'sim', timeout: test_timeout_s)
