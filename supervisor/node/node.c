/* A running node: events come from libuv and the links, supervisor.c decides what to do, and this
 * file does it. */
#include "supervisor/node/node.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/clock.h"
#include "common/config_keys.h"
#include "common/generation.h"
#include "common/operator_key.h"
#include "common/resources.h"
#include "common/sandbox.h"
#include "supervisor/node/allowance.h"
#include "proto/roster_records.h"
#include "supervisor/node/first_start.h"
#include "supervisor/node/internal.h"
#include "supervisor/node/log_end.h"
#include "supervisor/node/notify.h"
#include "supervisor/node/original.h"
#include "supervisor/node/password.h"
#include "supervisor/node/swap.h"
#include "supervisor/node/upgrade.h"

#define STATS_MS 1000
/* Where nobody has looked for so long, and none of them has just started, they are asked less
 * often: each answer wakes a process. */
#define LOOKED_MS      10000
#define YOUNG_MS       30000
#define STATS_QUIET_MS 5000
/* A second signal so much later means it: kill. */
#define STOP_TWICE_MS_MIN 1000
/* Readiness overlooks starting processes for at most this time after a switch. */
#define SWITCH_MS_MAX 30000U

static void raise_open_files(struct node *node);
static enum err prepare_node(struct node *node, struct config *config, struct buf *error);
static enum err open_meta(struct node *node, struct buf *error);
static void init_children(struct node *node);
static void init_supervisor(struct node *node);
static void init_splitter(struct node *node);
static void start_processes(struct node *node, uint64_t now_ms);
static void start_loop(struct node *node);
static bool start_child(void *ctx, unsigned number, uint64_t boot);
static enum err open_child_link(struct node_child *child, uint64_t boot);
static void on_child_exit(void *ctx, const char *how, bool again);
static void drop_link(struct node_child *child);
static void end_turn(void *ctx);
static void ask_stats(uv_timer_t *timer);

_Noreturn void node_run(struct config *config, const struct launch *launch)
{
    struct node *node = calloc(1, sizeof *node);
    ASSERT(node != NULL);
    node->config = config;
    node->launch = *launch;
    snprintf(node->log.proc, sizeof node->log.proc, "supervisor");
    log_level_parse(config->log_level, &node->log.level);
    ASSERT(uv_loop_init(&node->loop) == 0);
    signal(SIGPIPE, SIG_IGN);
    signal(SIGXFSZ, SIG_IGN); /* a limit on the size of files is like a full disk */
    raise_open_files(node);
    original_warn(config);
    struct buf error = {0};
    enum err err = prepare_node(node, config, &error);
    if (err != ERR_OK) {
        fprintf(stderr, "sierradb: %.*s", (int)error.len, (char *)error.ptr);
        _exit(EXIT_FAILURE); /* nothing runs yet, and nothing needs tidying */
    }
    init_children(node);
    init_supervisor(node);
    init_splitter(node);
    life_hold_signals(true); /* The threads that begin now must take none. */
    start_loop(node);
    life_hold_signals(false);
    start_processes(node, node_now_ms());
    uv_run(&node->loop, UV_RUN_DEFAULT);
    abort(); /* it ends in end_turn() */
}

/* Shells and service managers keep the soft limit low for programs that use select(); none of ours
 * does. The children inherit it, and netd says where even the hard limit is too low. */
static void raise_open_files(struct node *node)
{
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) != 0 || files.rlim_cur == files.rlim_max)
        return;
    rlim_t before = files.rlim_cur;
    files.rlim_cur = files.rlim_max;
    if (setrlimit(RLIMIT_NOFILE, &files) != 0)
        log_warn(&node->log, "files.not_raised", "soft=%lu hard=%lu error=\"%s\"", before,
                 files.rlim_max, strerror(errno));
}

/* Everything that can be wrong with the start. */
static enum err prepare_node(struct node *node, struct config *config, struct buf *error)
{
    if (node->config->node.count > 1 && node->config->bucket.ids_count > 0) {
        buf_printf(error,
                   "bucket.ids: expected all where node.count is above 1 (it is %u): which "
                   "nodes hold a bucket follows from its number\n",
                   node->config->node.count);
        return ERR_CONFIG;
    }
    if (allowance_check_files(config, resources_open_files(), error) != ERR_OK)
        return ERR_CONFIG;
    node->netd = node->launch.programs[PROGRAM_NETD];
    node->bucketd = node->launch.programs[PROGRAM_BUCKETD];
    if (node->netd.path == NULL || node->bucketd.path == NULL) {
        buf_printf(error, "%s is missing: expected it beside this program or in %s\n",
                   node->netd.path == NULL ? "sierradb-netd" : "sierradb-bucketd",
                   SIERRADB_LIBEXEC_DIR);
        return ERR_NOTFOUND;
    }
    enum err err = datadir_open(node->config, &node->datadir, error);
    if (err == ERR_OK)
        err = open_meta(node, error);
    if (err == ERR_OK) /* meta.json may have raised bucket.count */
        err = datadir_check_run_dir(config, error);
    if (err == ERR_OK)
        err = allowance_check_files(config, resources_open_files(), error);
    if (err == ERR_OK)
        err = swap_complete(node->meta, error);
    if (err == ERR_OK)
        err = upgrade_directory(node->meta, &node->log, error);
    if (err == ERR_OK)
        err = password_prepare(config, &node->log, error);
    if (err != ERR_OK)
        return err;
    if (!operator_key_make(config->run_dir))
        log_warn(&node->log, "operator.no_key",
                 "error=\"%s\" reason=\"operators need the password until the next start\"",
                 strerror(errno));
    const char *missing = sandbox_missing();
    if (missing != NULL)
        log_warn(&node->log, "sandbox.partial",
                 "missing=\"%s\" effect=\"a fault in one process may reach more of this machine\"",
                 missing);
    allowance_fit_threads(config, resources_open_files());
    node->assured_cache_bytes =
        allowance_fit_caches(config, resources_memory().total_bytes, &node->log);
    node->boot = datadir_next_number(node->datadir);
    node->age_ms = clock_wall_ms();
    node->open_config_fd = process_config_fd(node->config, false, (struct span){0});
    ASSERT(node->open_config_fd >= 0);
    return ERR_OK;
}

/* And the ports, before a join: the cluster waits for each node that it has taken in. */
static enum err open_meta(struct node *node, struct buf *error)
{
    struct config *config = node->config;
    enum err err = meta_open_existing(config, &node->meta, error);
    if (err == ERR_OK && !first_start_is_provisional(config))
        meta_set_provisional(node->meta, false); /* it was kept, and may now fill an archive */
    if (err == ERR_NOTFOUND)
        err = empty_node_open(node, error);
    if (err != ERR_OK)
        return err;
    if ((node->joins || config->listed > 0) && config->bucket.ids_count > 0) {
        buf_printf(error, "bucket.ids: expected all in a cluster: leave the key out\n");
        return ERR_CONFIG;
    }
    err = ports_listen(config, &node->launch.kept, &node->ports, error);
    if (err == ERR_OK && node->joins)
        err = ports_try_cluster(config, error);
    if (err == ERR_OK && config->listed > 0)
        err = password_prepare_secret(config, false, error);
    return err;
}

/* --- What the core asks for --- */

static uint64_t next_number(void *ctx)
{
    struct node *node = ctx;
    return datadir_next_number(node->datadir);
}

static void kill_child(void *ctx, unsigned number)
{
    struct node *node = ctx;
    if (node->children[number].process != NULL)
        process_kill(node->children[number].process);
}

static struct buf *outbox(void *ctx, unsigned number)
{
    struct node *node = ctx;
    ASSERT(node->children[number].link != NULL);
    return link_outbox(node->children[number].link);
}

static void let_go(void *ctx, unsigned number)
{
    struct node *node = ctx;
    drop_link(&node->children[number]);
}

static void link_path(void *ctx, uint32_t bucket, uint64_t link,
                      char path[static IPC_PATH_LEN_MAX + 1])
{
    struct node *node = ctx;
    int len = snprintf(path, IPC_PATH_LEN_MAX + 1, "%s/netd-b%u.%lu.ipc", node->config->run_dir,
                       bucket, link);
    ASSERT(len <= (int)IPC_PATH_LEN_MAX); /* datadir.c checked run_dir */
}

static void node_ready(void *ctx)
{
    struct node *node = ctx;
    const struct supervisor *s = &node->supervisor;
    uint64_t recovery_us = 0;
    unsigned down = 0;
    if (node->joins) /* A service manager waits for the admission. */
        return;
    for (unsigned i = 1; i < s->count; i++) {
        recovery_us = max_u64(recovery_us, s->children[i].recovery_us);
        down += s->children[i].reported_down;
    }
    /* Tests that were written for the original SierraDB wait for the last field's words. */
    log_event(&node->log, down > 0 ? LOG_WARN : LOG_INFO, "node.ready",
              "address=%s buckets=%u down=%u recovery_ms=%lu start_ms=%lu "
              "state=\"ready to receive connections on %s\"",
              node->config->network.client_address, s->count - 1, down, recovery_us / 1000,
              node_now_ms() - node->started_ms, node->config->network.client_address);
    /* Not readiness as a whole: in a cluster that waits for nodes that may be started later. */
    notify_manager(&node->log, "READY=1");
}

static void init_children(struct node *node)
{
    const struct config *c = node->config;
    if (c->node.count > 1 && c->listed == 0 && !node->joins)
        grow_log_placement(node);
    node->children = calloc(supervisor_capacity(c->bucket.count), sizeof *node->children);
    ASSERT(node->children != NULL);
    for (unsigned i = 0; i < supervisor_capacity(c->bucket.count); i++) {
        node->children[i].node = node;
        node->children[i].number = i;
    }
}

static void init_supervisor(struct node *node)
{
    const struct config *c = node->config;
    uint32_t *buckets = calloc(max_u64(c->bucket.count, c->bucket.ids_count), sizeof *buckets);
    ASSERT(buckets != NULL);
    unsigned count = node->joins ? 0 : grow_find_buckets(node, buckets);
    if (node->meta->is_unborn)
        count = 0;
    struct supervisor_config config = {.backoff_ms_max = c->supervisor.restart_backoff_ms_max,
                                       .crash_limit = c->supervisor.crash_limit,
                                       .stop_timeout_ms = c->supervisor.stop_timeout_ms,
                                       .buckets_stop_first = config_has_others(c)};
    struct supervisor_ops ops = {.ctx = node,
                                 .next_number = next_number,
                                 .start = start_child,
                                 .kill = kill_child,
                                 .outbox = outbox,
                                 .let_go = let_go,
                                 .link_path = link_path,
                                 .node_ready = node_ready};
    supervisor_init(&node->supervisor, &config, c->bucket.count, buckets, count, &ops, &node->log);
    free(buckets);
}

/* An unborn node may have become an ordinary one since init_supervisor. */
static void start_processes(struct node *node, uint64_t now_ms)
{
    if (!empty_node_turn(node, now_ms) || node->is_started)
        return;
    node->is_started = true;
    supervisor_release(&node->supervisor);
    init_supervisor(node);
    shelves_make(&node->shelves, node->config, node->assured_cache_bytes, node->sharers,
                 &node->log);
    supervisor_start(&node->supervisor, now_ms);
}

/* --- Children --- */

static enum child_kind kind_of(const struct node_child *child)
{
    return child->node->supervisor.children[child->number].kind;
}

/* With the secrets and the list of nodes as they are now. */
static int netd_config_fd(struct node *node)
{
    struct buf nodes = {0};
    if (node->joins)
        join_pack_request(node, &nodes);
    else if (node->meta->roster.count > 0)
        roster_pack_message(&node->meta->roster, 0, &nodes);
    int fd = process_config_fd(node->config, true, buf_span(&nodes));
    buf_release(&nodes);
    return fd;
}

static bool start_child(void *ctx, unsigned number, uint64_t boot)
{
    struct node *node = ctx;
    struct node_child *child = &node->children[number];
    const struct supervised *c = &node->supervisor.children[number];
    const struct meta *meta = node->meta;
    bool netd = c->kind == CHILD_NETD;
    ASSERT(child->process == NULL && child->link == NULL);
    int len = netd ? snprintf(child->link_path, sizeof child->link_path, "%s/sup-netd.%lu.ipc",
                              node->config->run_dir, boot)
                   : snprintf(child->link_path, sizeof child->link_path, "%s/sup-b%u.%lu.ipc",
                              node->config->run_dir, supervisor_slot(&node->supervisor, c), boot);
    ASSERT(len <= (int)IPC_PATH_LEN_MAX);
    struct process_spec spec = {
        .program = netd ? node->netd : node->bucketd,
        .index = c->index,
        .boot = boot,
        .supervisor_boot = node->boot,
        .age_ms = node->age_ms,
        .link_path = child->link_path,
        .cluster_id = node->meta->cluster_id,
        /* There is no list before all logs have begun, here or elsewhere. */
        .had_log = meta->listed || (netd ? meta_had_logs(meta) : meta_had_log(meta, c->index)),
        .is_unborn = meta->is_unborn,
        .format = meta->format,
        .listed = netd ? meta->roster.count > 0 : meta->listed,
        .sharers = node->sharers,
        .directory = meta->directory,
        .generation = !netd                       ? 0
                      : meta_has_generation(meta) ? meta->generation
                                                  : GENERATION_NONE,
        .config_fd = netd ? netd_config_fd(node) : node->open_config_fd,
    };
    if (netd) {
        spec.shelves = (struct process_fds){node->shelves.readable, node->shelves.count};
        spec.ports = (struct process_fds){node->ports.fds, node->ports.count};
        spec.opens = opener_paths_of(node->config, true);
        spec.opens.copies = node->launch.copies;
    } else if (c->kind == CHILD_STAGED) {
        splitter_fill_spec(node->splitter, c->index, &spec);
    } else if (node->shelves.count > 0) {
        spec.shelves =
            (struct process_fds){&node->shelves.writable[node_shelf_of(node, number)], 1};
    }
    child->alone = !netd && !meta->listed && meta->replication_factor == 1;
    child->process = process_start(&node->loop, &spec, on_child_exit, child, &node->log);
    if (c->kind != CHILD_BUCKETD)
        close(spec.config_fd);
    if (child->process == NULL)
        return false;
    if (open_child_link(child, boot) != ERR_OK)
        process_kill(child->process); /* its end is reported as usual */
    return true;
}

static void tell_shelf_limit(const struct node_child *child)
{
    const struct shelves *shelves = &child->node->shelves;
    if (kind_of(child) == CHILD_BUCKETD && child->link_up && shelves->count > 0)
        msg_pack_shelf_limit(link_outbox(child->link),
                             &(struct msg_shelf_limit){.bytes = shelves->limit_bytes});
}

static void on_link_up(void *ctx, struct link *link)
{
    (void)link;
    struct node_child *child = ctx;
    child->link_up = true;
    if (child->number == 0) {
        grow_tell_format(child);        /* it may have risen since netd was started */
        child->node->told_note.len = 0; /* a new netd has none */
        splitter_on_netd(child->node->splitter, node_now_ms());
    }
    tell_shelf_limit(child);
    supervisor_on_linked(&child->node->supervisor, child->number);
}

static void on_link_down(void *ctx, struct link *link)
{
    (void)link;
    struct node_child *child = ctx;
    drop_link(child);
    supervisor_on_unlinked(&child->node->supervisor, child->number, node_now_ms());
}

static void on_stats(struct node_child *child, const struct msg_stats_reply *reply)
{
    report_on_stats(child, reply, node_now_ms());
    supervisor_on_answered(&child->node->supervisor, child->number);
    archive_stop_on_stats(child->node, child);
    if (child->number == 0)
        empty_node_on_peers(child->node);
    else if (kind_of(child) == CHILD_BUCKETD)
        archive_on_stats(child->node, child);
}

static void on_link_message(void *ctx, struct link *link, const struct msg *msg)
{
    (void)link;
    struct node_child *child = ctx;
    const struct supervised *c = &child->node->supervisor.children[child->number];
    if (msg->tag == TAG_stats_reply)
        on_stats(child, &msg->u.stats_reply);
    else if (msg->tag == TAG_report_reply)
        requests_on_report(child->node, &msg->u.report_reply);
    else if (msg->tag == TAG_inquiry_req && child->number == 0)
        requests_on_inquiry(child->node, &msg->u.inquiry_req);
    else if (msg->tag == TAG_change_reply && child->number == 0)
        requests_on_change(child->node, &msg->u.change_reply);
    else if (msg->tag == TAG_position_reply && child->number == 0)
        requests_on_position(child->node, &msg->u.position_reply);
    else if ((msg->tag == TAG_nodes || msg->tag == TAG_hold) && child->number == 0)
        grow_on_message(child->node, msg);
    else if (msg->tag == TAG_peer_hello && child->number == 0)
        empty_node_on_refused(child->node, &msg->u.peer_hello);
    else if (msg->tag == TAG_join_reply && child->number == 0)
        join_on_reply(child->node, &msg->u.join_reply);
    else if (msg->tag == TAG_cut_wanted && child->number == 0)
        archive_stop_on_wanted(child->node, msg->u.cut_wanted.position);
    else if (msg->tag == TAG_split_plan && child->number == 0)
        splitter_on_plan(child->node->splitter, &msg->u.split_plan, node_now_ms());
    else if (msg->tag == TAG_working && child->number > 0)
        shares_on_working(child, msg->u.working);
    else if (msg->tag == TAG_log_begun)
        (c->kind == CHILD_STAGED ? meta_add_staged_log : meta_add_log)(child->node->meta, c->index);
    else if (msg->tag == TAG_log_replaced && child->number > 0)
        log_end_record(child, &msg->u.log_replaced);
    else if (msg->tag == TAG_format_needed)
        meta_raise_format(child->node->meta, msg->u.format_needed.format);
    else
        supervisor_on_message(&child->node->supervisor, child->number, msg, node_now_ms());
    if (msg->tag == TAG_child_ready) /* readiness depends on its answer */
        gather_ask_child(child->node, child->number);
}

static enum err open_child_link(struct node_child *child, uint64_t boot)
{
    struct node *node = child->node;
    struct link_config config = {.path = child->link_path,
                                 .listen = false,
                                 .own_boot = node->boot,
                                 .peer_boot = boot,
                                 .log = &node->log};
    struct link_callbacks callbacks = {
        .ctx = child, .on_up = on_link_up, .on_down = on_link_down, .on_message = on_link_message};
    return link_open(&node->loop, &config, &callbacks, &child->link);
}

static void drop_link(struct node_child *child)
{
    if (child->link != NULL)
        link_close(child->link);
    child->link = NULL;
    child->link_up = false;
}

/* Its listeners are gone with it, so their paths can go too. */
static void on_child_exit(void *ctx, const char *how, bool again)
{
    struct node_child *child = ctx;
    struct node *node = child->node;
    const struct supervised *c = &node->supervisor.children[child->number];
    char prefix[32];
    unlink(child->link_path);
    if (c->kind != CHILD_NETD) {
        snprintf(prefix, sizeof prefix, "netd-b%u.", supervisor_slot(&node->supervisor, c));
        datadir_remove_sockets(node->config->run_dir, prefix);
    }
    child->process = NULL;
    drop_link(child);
    shares_on_working(child, (struct msg_working){0});
    report_forget(child);
    if (c->kind == CHILD_BUCKETD && c->released)
        grow_on_released(node, c->index);
    /* Otherwise its next process frees the memory, in small steps. */
    if (c->kind == CHILD_BUCKETD && (c->released || c->failures > 0))
        shelves_empty(&node->shelves, node_shelf_of(node, child->number));
    if (c->kind == CHILD_NETD)
        requests_expire(node, UINT64_MAX); /* it won't answer any more */
    supervisor_on_exit(&node->supervisor, child->number, how, again, node_now_ms());
}

/* --- The operator --- */

static void on_signal(uv_signal_t *handle, int number)
{
    struct node *node = handle->data;
    if (number == SIGHUP) {
        log_info(&node->log, "signal.ignored",
                 "signal=SIGHUP "
                 "reason=\"a changed configuration needs SIGUSR2 or a restart\"");
        return;
    }
    if (number == SIGUSR2) {
        reload_ask(node);
        return;
    }
    /* A terminal or a service manager may send one wish to stop twice: to the group and to the
     * process. */
    uint64_t now_ms = node_now_ms();
    if (node->stop_ms != 0 && !node->reloads && now_ms - node->stop_ms < STOP_TWICE_MS_MIN)
        return;
    log_info(&node->log, node->stop_ms == 0 ? "node.stopping" : "node.killing", "by=%s",
             number == SIGTERM ? "SIGTERM" : "SIGINT");
    life_stop(node, now_ms);
}

/* --- What a split needs of the node --- */

static bool is_stopping(void *ctx)
{
    return ((const struct node *)ctx)->stop_ms != 0;
}

static const struct rec_bucketd_state *state_of(void *ctx, unsigned number)
{
    const struct child_stats *stats = &((const struct node *)ctx)->children[number].stats;
    return stats->text.len > 0 ? &stats->bucket : NULL;
}

static struct buf *netd_outbox(void *ctx)
{
    const struct node_child *netd = &((const struct node *)ctx)->children[0];
    return netd->link_up ? link_outbox(netd->link) : NULL;
}

static bool has_appends(void *ctx)
{
    return shares_of(ctx).cpu_ppm != 0;
}

static void on_switched(void *ctx)
{
    struct node *node = ctx;
    node->launch.was_ready = report_is_ready(node);
    life_reload(node, "the store has switched to more buckets");
}

/* A node that was ready at the switch of a split stays so while its processes start (report.c),
 * because all nodes switch at once, and requests wait meanwhile. That ends as soon as it is ready
 * in fact, or after SWITCH_MS_MAX. */
static void end_switch_if_due(struct node *node, uint64_t now_ms)
{
    if (!node->launch.was_ready || !node->is_started || node->stop_ms != 0)
        return;
    node->launch.was_ready = false;
    node->launch.was_ready = now_ms - node->started_ms < SWITCH_MS_MAX && !report_is_ready(node);
}

static void init_splitter(struct node *node)
{
    node->splitter = splitter_new(&(struct split_host){.config = node->config,
                                                       .log = &node->log,
                                                       .meta = node->meta,
                                                       .supervisor = &node->supervisor,
                                                       .launch = &node->launch,
                                                       .files = &node->live_files,
                                                       .ctx = node,
                                                       .is_stopping = is_stopping,
                                                       .state_of = state_of,
                                                       .netd_outbox = netd_outbox,
                                                       .has_appends = has_appends,
                                                       .turn_upload = archive_next_turn,
                                                       .awaits_upload = archive_next_is_awaited,
                                                       .on_switched = on_switched});
}

/* --- The loop --- */

static void start_loop(struct node *node)
{
    static const int numbers[] = {SIGTERM, SIGINT, SIGHUP, SIGUSR2};
    for (unsigned i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        uv_signal_init(&node->loop, &node->signals[i]);
        node->signals[i].data = node;
        ASSERT(uv_signal_start(&node->signals[i], on_signal, numbers[i]) == 0);
    }
    uv_timer_init(&node->loop, &node->stats_timer);
    node->stats_timer.data = node;
    uv_timer_start(&node->stats_timer, ask_stats, STATS_MS, STATS_MS);
    turns_start(&node->turns, &node->loop, end_turn, node);
    node->started_ms = node_now_ms();
    recovery_point_init(&node->archive_health.point, (int64_t)node->started_ms);
    node->control =
        control_open(&node->loop, node->config->run_dir, requests_answer, node, &node->log);
    struct process_spec spec = {.supervisor_boot = node->boot,
                                .age_ms = node->age_ms,
                                .link_path = "",
                                .cluster_id = node->meta->cluster_id,
                                .listed = node->meta->listed,
                                .config_fd = node->open_config_fd};
    for (enum helper_kind kind = 0; kind < HELPER_KINDS; kind++) {
        if (kind == HELPER_WEB || !node->joins)
            node->helpers[kind] =
                helper_open(&node->loop, kind, node->config, &spec, &node->launch, &node->log);
    }
    ports_close(&node->launch.kept); /* the console's program may be missing */
}

static void end_turn(void *ctx)
{
    struct node *node = ctx;
    uint64_t now_ms = node_now_ms();
    start_processes(node, now_ms);
    grow_turn(node, now_ms);
    end_switch_if_due(node, now_ms);
    uint64_t next_ms = node->is_started ? splitter_turn(node->splitter, now_ms) : UINT64_MAX;
    next_ms = min_u64(next_ms, reload_turn(node, now_ms));
    next_ms = min_u64(next_ms, life_turn(node, now_ms));
    if (node->is_started)
        next_ms = min_u64(next_ms, supervisor_tick(&node->supervisor, now_ms));
    next_ms = min_u64(next_ms, gather_turn(node, now_ms));
    if (node->supervisor.stopping == STOP_DONE) /* it may have got there just now */
        next_ms = min_u64(next_ms, life_turn(node, now_ms));
    if (next_ms != UINT64_MAX)
        next_ms = next_ms > now_ms ? next_ms - now_ms : 0;
    turns_set_wait(&node->turns, next_ms);
    for (unsigned i = 0; i < node->supervisor.end; i++) {
        if (node->children[i].link != NULL)
            link_flush(node->children[i].link);
    }
}

static void ask_stats(uv_timer_t *timer)
{
    struct node *node = timer->data;
    uint64_t now_ms = node_now_ms();
    process_reap_orphans(&node->loop);
    gather_look(node);
    for (unsigned i = 0; i < HELPER_KINDS; i++)
        helper_look(node->helpers[i]);
    requests_expire(node, now_ms);
    if (!node->is_started)
        return;
    note_tell(node);
    requests_refresh_archive(node);
    if (shelves_fit(&node->shelves, node->sharers, &node->log)) {
        for (unsigned i = 0; i < node->supervisor.count; i++)
            tell_shelf_limit(&node->children[i]);
    }
    bool lively =
        node->meta->is_unborn || (node->looked_ms != 0 && now_ms - node->looked_ms < LOOKED_MS);
    for (unsigned i = 0; i < node->supervisor.count; i++)
        lively |= now_ms - node->supervisor.children[i].ready_ms < YOUNG_MS;
    if (!lively && now_ms - node->stats_asked_ms < STATS_QUIET_MS)
        return;
    gather_ask(node, now_ms);
}
