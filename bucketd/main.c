/* sierradb-bucketd: one bucket's daemon. A thin shell around bucketd/core: links and the thread
 * pool bring events, the end of each turn of the loop hands them to the core and sends what it
 * packed. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "bucketd/core/bucket.h"
#include "bucketd/cpu_wait.h"
#include "bucketd/disk_posix.h"
#include "bucketd/env_posix.h"
#include "bucketd/relay.h"
#include "bucketd/report.h"
#include "bucketd/settings.h"
#include "bucketd/watch.h"
#include "common/assert.h"
#include "common/heap.h"
#include "common/layout.h"
#include "common/priority.h"
#include "common/resources.h"
#include "common/sandbox.h"
#include "proto/child.h"
#include "proto/shelf_map.h"
#include "proto/turns.h"

/* Links at a time: one to netd, and the last one while its end isn't known yet. */
#define LINKS_MAX 8
/* Answers that netd hasn't taken; beyond it no request is taken in. */
#define ANSWERS_WAITING_BYTES_MAX (8u << 20)
#define STEPS_NS_MAX              (NS_PER_MS / 2)

struct daemon;

struct bucket_link {
    struct daemon *daemon;
    uint32_t number; /* the core's; 0: free */
    struct link *link;
};

struct daemon {
    uv_loop_t loop;
    struct turns turns;
    struct log log;
    struct config config;
    struct child_args args;
    struct msg_split_plan plan; /* of a staged replica; otherwise it has no children */
    struct child *child;
    struct env_posix env;
    struct bucket *bucket;
    struct bucket_link links[LINKS_MAX];
    struct bucket_link *netd; /* the one that is up; NULL: none */
    bool replicated;          /* other nodes may have replicas of this bucket */
    bool log_begun;           /* the supervisor knows */
    struct msg_working told;  /* to the supervisor */
    struct relay relay;
    struct shelf shelf;
    bool has_shelf;
    struct report report;
    struct cpu_wait cpu_wait;
    struct watch watch;
    bool stopping;
};

static void init_relay(struct daemon *d, const struct bucket_config *config);
static void enter_stage(struct daemon *d);
static void open_shelf(struct daemon *d, struct bucket_config *config);
static struct disk *open_disk(const struct daemon *d);
static void open_bucket(struct daemon *d);
static void end_turn(void *ctx);
static void send_packed(struct daemon *d);
static void tell_log_begun(struct daemon *d);
static bool all_sent(const struct daemon *d);

static struct bucket_link *find_link(struct daemon *d, uint32_t number)
{
    for (unsigned i = 0; i < LINKS_MAX; i++) {
        if (d->links[i].number == number)
            return &d->links[i];
    }
    return NULL;
}

/* --- Links: called by proto/link.c and proto/child.c --- */

static void link_up(void *ctx, struct link *link)
{
    (void)link; /* netd tells the supervisor */
    struct bucket_link *l = ctx;
    l->daemon->netd = l;
    l->daemon->report = (struct report){0};
    bucket_on_link_up(l->daemon->bucket, l->number);
}

static void link_down(void *ctx, struct link *link)
{
    struct bucket_link *l = ctx;
    struct daemon *d = l->daemon;
    bucket_on_link_lost(d->bucket, l->number);
    if (d->netd == l) {
        d->netd = NULL;
        relay_on_netd_lost(&d->relay);
    }
    l->number = 0;
    l->link = NULL;
    link_close(link);
}

static void link_message(void *ctx, struct link *link, const struct msg *msg)
{
    (void)link;
    struct bucket_link *l = ctx;
    if (msg->tag == TAG_split_step && l->daemon->watch.is_staged)
        watch_check(&l->daemon->watch); /* No fence may be closed with a broken log. */
    if (msg->tag == TAG_relay)
        relay_on_message(&l->daemon->relay, &msg->u.relay);
    else
        bucket_on_message(l->daemon->bucket, l->number, msg);
}

/* A new link to netd replaces an older one: its peer knows nothing of it any more. */
static enum err on_link_listen(void *ctx, uint64_t number, uint64_t peer_index, uint64_t peer_boot,
                               const char *path)
{
    (void)peer_index;
    struct daemon *d = ctx;
    for (unsigned i = 0; i < LINKS_MAX; i++) {
        if (d->links[i].number != 0)
            link_down(&d->links[i], d->links[i].link);
    }
    struct bucket_link *l = find_link(d, 0);
    ASSERT(l != NULL);
    struct link_config config = {.path = path,
                                 .listen = true,
                                 .own_boot = d->args.boot,
                                 .peer_boot = peer_boot,
                                 .own_index = d->args.index,
                                 .pause_bytes = ANSWERS_WAITING_BYTES_MAX,
                                 .log = &d->log};
    struct link_callbacks callbacks = {
        .ctx = l, .on_up = link_up, .on_down = link_down, .on_message = link_message};
    l->daemon = d;
    enum err err = link_open(&d->loop, &config, &callbacks, &l->link);
    if (err != ERR_OK)
        return err;
    l->number = relay_new_link(&d->relay);
    log_debug(&d->log, "link.listening", "link=%lu number=%u", number, l->number);
    return ERR_OK;
}

static void on_link_dial(void *ctx, uint64_t number, uint64_t peer_index, uint64_t peer_boot,
                         const char *path)
{
    (void)peer_index;
    (void)peer_boot;
    struct daemon *d = ctx;
    log_warn(&d->log, "link.dial_refused", "link=%lu path=\"%s\" reason=\"a bucket only listens\"",
             number, path);
}

static void on_stop(void *ctx, uint64_t deadline_ms)
{
    (void)deadline_ms; /* the supervisor's to enforce */
    struct daemon *d = ctx;
    bucket_stop(d->bucket);
    d->stopping = true;
}

static void on_stats(void *ctx, struct buf *text, struct buf *state)
{
    struct daemon *d = ctx;
    report_stats(d->bucket, d->replicated, text, state);
}

static void on_damage_found(void *ctx, uint64_t segment)
{
    struct daemon *d = ctx;
    bucket_on_damage_found(d->bucket, segment);
}

static void on_shelf_limit(void *ctx, uint64_t bytes)
{
    struct daemon *d = ctx;
    if (d->has_shelf)
        shelf_set_limit(&d->shelf, bytes);
}

static void on_shares(void *ctx, const struct msg_shares *shares)
{
    struct daemon *d = ctx;
    bucket_set_shares(d->bucket, shares);
}

static struct buf *find_outbox(void *ctx, uint32_t number)
{
    struct daemon *d = ctx;
    struct bucket_link *l = number != 0 ? find_link(d, number) : NULL;
    return l != NULL ? link_outbox(l->link) : relay_outbox(&d->relay, number);
}

static struct buf *find_peer(void *ctx, uint32_t node)
{
    struct daemon *d = ctx;
    return relay_peer(&d->relay, node);
}

static void on_missing(void *ctx)
{
    struct daemon *d = ctx;
    if (d->watch.bucket != NULL)
        watch_give_up(&d->watch);
}

/* --- Relays: called by relay.c --- */

static struct buf *netd_outbox(void *ctx, bool urgent)
{
    struct daemon *d = ctx;
    if (d->netd == NULL)
        return NULL;
    return urgent ? link_urgent(d->netd->link) : link_outbox(d->netd->link);
}

/* What a stopping replica took of a busy leader would keep it from ever being idle. */
static void on_peer(void *ctx, uint32_t node, const struct msg *msg)
{
    struct daemon *d = ctx;
    if (!d->stopping || msg->tag != TAG_entries)
        bucket_on_peer_message(d->bucket, node, msg);
}

static void on_request(void *ctx, uint32_t link, const struct msg *msg)
{
    struct daemon *d = ctx;
    bucket_on_message(d->bucket, link, msg);
}

static void on_remote_lost(void *ctx, uint32_t link)
{
    struct daemon *d = ctx;
    bucket_on_link_lost(d->bucket, link);
}

static void on_peer_down(void *ctx, const struct msg *msg)
{
    struct daemon *d = ctx;
    bucket_on_message(d->bucket, 0, msg);
}

/* --- Life --- */

int main(int argc, char **argv)
{
    struct daemon *d = calloc(1, sizeof *d);
    ASSERT(d != NULL);
    child_init(argc, argv, "bucketd", &d->args, &d->config, &d->log);
    priority_prompt();
    heap_tune();
    struct child_callbacks callbacks = {.ctx = d,
                                        .on_link_listen = on_link_listen,
                                        .on_link_dial = on_link_dial,
                                        .on_stop = on_stop,
                                        .on_stats = on_stats,
                                        .on_damage_found = on_damage_found,
                                        .on_shelf_limit = on_shelf_limit,
                                        .on_shares = on_shares};
    if (d->args.attached.len > 0)
        enter_stage(d);
    struct disk *disk = open_disk(d); /* makes the directory that remains to it */
    if (disk == NULL)
        return EXIT_FAILURE;
    cpu_wait_open(&d->cpu_wait);
    sandbox_enter_bucketd(&d->config, d->args.index, &d->log);
    ASSERT(uv_loop_init(&d->loop) == 0); /* in the sandbox: libuv may want an io_uring */
    if (child_open(&d->loop, &d->args, &d->log, &callbacks, &d->child) != ERR_OK)
        return EXIT_FAILURE;
    struct bucket_config config;
    settings_of_bucket(&d->config, &d->args, resources_open_files(), &config);
    open_shelf(d, &config);
    if (d->plan.children > 0)
        settings_stage(&d->plan, &config);
    d->replicated = config.replica_count > 1 || config.listed;
    d->log_begun = d->args.had_log;
    init_relay(d, &config);
    env_posix_init(
        &d->env, &d->loop, disk, &d->log,
        &(struct env_posix_links){
            .ctx = d, .outbox = find_outbox, .peer = find_peer, .on_missing = on_missing},
        (unsigned)d->config.threads.read, (unsigned)d->config.threads.write);
    d->bucket = bucket_new(&config, &d->env.env);
    /* Recovery blocks the loop; the supervisor must have heard of us before. */
    while (!child_is_up(d->child))
        uv_run(&d->loop, UV_RUN_ONCE);
    child_flush(d->child);
    open_bucket(d);
    turns_start(&d->turns, &d->loop, end_turn, d);
    uv_run(&d->loop, UV_RUN_DEFAULT);
    abort(); /* it ends in child_bye */
}

/* A staged replica has its plan behind its configuration, and its files below SPLIT_DIR_NEXT. No
 * client waits for it before the fence, so it and its future threads give way to the parents. */
static void enter_stage(struct daemon *d)
{
    priority_low_thread();
    ASSERT(split_plan_read(buf_span(&d->args.attached), &d->plan));
    config_enter_folder(&d->config, SPLIT_DIR_NEXT);
    snprintf(d->log.proc, sizeof d->log.proc, "staged-%lu", d->args.index);
}

/* Without one, the block cache may be twice as large. */
static void open_shelf(struct daemon *d, struct bucket_config *config)
{
    d->has_shelf =
        d->args.shelves > 0 && shelf_map(&d->shelf, d->args.config_fd + 1, true, &d->config);
    if (!d->has_shelf) {
        config->cache_bytes *= 2;
        return;
    }
    shelf_clear(&d->shelf);
    config->shelf = &d->shelf;
}

static void init_relay(struct daemon *d, const struct bucket_config *config)
{
    struct relay_ops ops = {.ctx = d,
                            .netd_outbox = netd_outbox,
                            .on_peer = on_peer,
                            .on_request = on_request,
                            .on_link_lost = on_remote_lost,
                            .on_peer_down = on_peer_down};
    relay_init(&d->relay, config->node, &ops, &d->log);
}

static struct disk *open_disk(const struct daemon *d)
{
    return disk_posix_open(layout_bucket(d->config.dir, d->args.index).text, &d->log);
}

static void open_bucket(struct daemon *d)
{
    uint64_t start_ns = uv_hrtime();
    enum err err = bucket_open(d->bucket);
    if (err != ERR_OK) {
        log_error(&d->log, "bucket.open_failed", "error=%s", err_name(err));
        exit(EXIT_FAILURE);
    }
    uint64_t recovery_us = (uv_hrtime() - start_ns) / 1000;
    struct bucket_stats stats;
    bucket_get_stats(d->bucket, &stats);
    log_debug(&d->log, "bucket.ready", "events=%lu segments=%lu recovery_us=%lu", stats.events,
              stats.segments, recovery_us);
    d->watch = (struct watch){.env = &d->env,
                              .bucket = d->bucket,
                              .child = d->child,
                              .dir = layout_bucket(d->config.dir, d->args.index),
                              .is_staged = d->plan.children > 0};
    child_ready(d->child, recovery_us);
}

/* --- Turns --- */

/* Each job that ends at once brings a further step. Work that feeds itself, such as firing
 * schedules onto a fast disk, would go on like this while requests stay unread. */
static uint64_t take_steps(struct daemon *d)
{
    const uint64_t end_ns = uv_hrtime() + STEPS_NS_MAX;
    env_posix_begin_step(&d->env);
    do {
        const uint64_t next_ns = bucket_turn(d->bucket);
        send_packed(d);
        if (!env_posix_do_jobs(&d->env, bucket_awaits_flush(d->bucket)))
            return next_ns;
        /* A single node's answers are complete when its flush has ended. They leave before the
         * turn that does the upkeep. */
        if (!d->replicated && d->netd != NULL)
            link_flush(d->netd->link);
    } while (uv_hrtime() < end_ns);
    return 0;
}

static void end_turn(void *ctx)
{
    struct daemon *d = ctx;
    uint64_t next_ns = take_steps(d);
    if (d->has_shelf && shelf_return_memory(&d->shelf))
        next_ns = 0; /* one piece in each turn, so that requests don't wait */
    uint64_t now_ns = uv_hrtime();
    uint64_t wait_ns = next_ns > now_ns ? next_ns - now_ns : 0;
    turns_set_wait(&d->turns,
                   next_ns == UINT64_MAX ? next_ns : (wait_ns + NS_PER_MS - 1) / NS_PER_MS);
    if (d->replicated && cpu_wait_turn(&d->cpu_wait, now_ns)) {
        log_debug(&d->log, "cpu.changed", "short=%s", d->cpu_wait.is_short ? "true" : "false");
        bucket_on_cpu(d->bucket, d->cpu_wait.is_short);
    }
    if (now_ns >= d->watch.due_ns)
        watch_begin_check(&d->watch);
    if (!d->log_begun)
        tell_log_begun(d);
    if (!d->stopping && bucket_update_working(d->bucket, &d->told))
        msg_pack_working(child_outbox(d->child), &d->told);
    if (bucket_is_released(d->bucket)) {
        child_released(d->child);
    } else if (d->stopping && bucket_idle(d->bucket) && all_sent(d)) {
        bucket_record_stop(d->bucket);
        watch_check(&d->watch);
        child_bye(d->child);
    }
    child_flush(d->child);
}

static void send_packed(struct daemon *d)
{
    if (d->netd != NULL)
        report_replica(&d->report, d->bucket, uv_hrtime(), link_outbox(d->netd->link));
    if (d->netd != NULL)
        relay_flush(&d->relay);
    for (unsigned i = 0; i < LINKS_MAX; i++) {
        if (d->links[i].number != 0)
            link_flush(d->links[i].link);
    }
}

static void tell_log_begun(struct daemon *d)
{
    struct replica_state state;
    bucket_get_replica_state(d->bucket, &state);
    d->log_begun = state.commit_idx >= LOG_BEGUN_IDX;
    if (d->log_begun)
        child_log_begun(d->child);
}

static bool all_sent(const struct daemon *d)
{
    for (unsigned i = 0; i < LINKS_MAX; i++) {
        if (d->links[i].number != 0 && !link_flushed(d->links[i].link))
            return false;
    }
    return true;
}
