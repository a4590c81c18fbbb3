/* The network daemon: joins its parts, runs the end of each turn, stops. */
#include "netd/netd.h"

#include <malloc.h>
#include <sched.h>
#include <stdio.h>

#include "common/clock.h"
#include "common/data_format.h"
#include "common/heap.h"
#include "common/partition_map.h"
#include "common/retention.h"
#include "netd/clients/client.h"
#include "netd/commands/block.h"
#include "netd/commands/sentinel.h"

#define TICK_MS 50u
/* How often the heap is looked at. */
#define TRIM_MS 1000u

static void on_tick(uv_timer_t *timer);
static void find_faults(struct netd *netd);
static void find_certificate_faults(struct netd *netd);
static void ask_for_format(struct netd *netd, uint64_t now_ms);
static void end_turn(void *ctx);
static void wake_for_order(struct netd *netd);
static void stay_awake(uv_idle_t *awake);
static void give_back_memory(struct netd *netd, uint64_t now_ms);
static void send_calls(struct netd *netd);
static void leave_if_quiet(struct netd *netd);

/* --- What the parts call --- */

static void on_bucket_up(void *ctx, uint32_t bucket)
{
    struct netd *netd = ctx;
    hubs_on_bucket_up(netd->services.hubs, bucket, netd->services.config->bucket.count);
    live_on_bucket_up(netd->services.order.live, bucket);
}

static void on_bucket_lost(void *ctx, uint32_t bucket)
{
    struct netd *netd = ctx;
    hubs_on_bucket_lost(netd->services.hubs, bucket, netd->services.config->bucket.count);
    live_on_bucket_lost(netd->services.order.live, bucket);
}

static bool send_remote(void *ctx, uint32_t node, uint32_t bucket, struct span bytes)
{
    struct netd *netd = ctx;
    return cluster_send(netd->services.cluster, node, bucket, bytes);
}

static struct buf *process_outbox(void *ctx, uint32_t bucket)
{
    struct netd *netd = ctx;
    return links_outbox(netd->links, bucket, false);
}

static void flush_process(void *ctx, uint32_t bucket)
{
    struct netd *netd = ctx;
    links_flush(netd->links, bucket);
}

static void on_process(void *ctx, uint32_t bucket, bool up)
{
    struct netd *netd = ctx;
    cluster_on_local(netd->services.cluster, bucket, up);
    router_local_state(netd->services.router, bucket, up);
}

static void on_message(void *ctx, uint32_t bucket, const struct msg *msg)
{
    struct netd *netd = ctx;
    if (msg->tag == TAG_relay || msg->tag == TAG_replica_state)
        cluster_on_local_message(netd->services.cluster, bucket, msg);
    else
        router_on_local(netd->services.router, bucket, msg);
}

static void on_tail(void *ctx, const struct msg_tail *tail)
{
    struct netd *netd = ctx;
    hubs_on_tail(netd->services.hubs, tail);
}

static void on_order_tail(void *ctx, uint32_t bucket, const struct msg_order_tail *tail)
{
    struct netd *netd = ctx;
    live_on_tail(netd->services.order.live, bucket, tail);
}

static void on_overdue(void *ctx, uint32_t bucket, const struct msg_overdue *overdue)
{
    struct netd *netd = ctx;
    coordinator_on_overdue(netd->services.coordinator, bucket, overdue);
}

static void random_id(void *ctx, uint8_t bytes[static 16])
{
    memcpy(bytes, services_random(ctx, 16), 16);
}

static struct clock_reading read_clocks(void *ctx)
{
    const struct netd *netd = ctx;
    return (struct clock_reading){
        .wall_ns = clock_wall_ns(),
        .monotonic_ns = config_has_others(netd->services.config) ? uv_hrtime() : 0};
}

static void on_link_state(void *ctx, uint64_t link, bool up)
{
    struct netd *netd = ctx;
    if (netd->child != NULL)
        child_link_state(netd->child, link, up);
}

static void tail_submit(void *ctx, uint32_t partition, struct call *call)
{
    struct netd *netd = ctx;
    router_submit(netd->services.router, bucket_of(partition, netd->services.config->bucket.count),
                  call);
}

static void tail_cancel(void *ctx, struct call *call)
{
    struct netd *netd = ctx;
    router_cancel(netd->services.router, call);
}

static void tail_unfollow(void *ctx, uint32_t partition)
{
    struct netd *netd = ctx;
    router_unfollow(netd->services.router,
                    bucket_of(partition, netd->services.config->bucket.count), partition);
}

static bool tail_is_down(void *ctx, uint32_t partition)
{
    struct netd *netd = ctx;
    return router_bucket_is_down(netd->services.router,
                                 bucket_of(partition, netd->services.config->bucket.count));
}

static struct buf *tail_push_room(void *ctx, void *owner)
{
    (void)ctx;
    return client_push_room(owner);
}

static void tail_damaged(void *ctx, uint32_t partition, struct span text)
{
    struct netd *netd = ctx;
    log_warn(netd->log, "tail.read_failed", "partition=%u error=\"%.*s\"", partition, (int)text.len,
             text.len > 0 ? (const char *)text.ptr : "");
}

static void on_heads(void *ctx)
{
    struct netd *netd = ctx;
    struct services *services = &netd->services;
    enum order_step step =
        promises_heads(services->order.promises, &netd->heads.end, &netd->heads.waiter);
    enum heads_found found = netd->heads.end.is_empty ? HEADS_EMPTY : HEADS_EVENTS;
    if (step != ORDER_PENDING)
        positions_on_heads(&services->positions, step == ORDER_FAILED ? HEADS_FAILED : found,
                           services_now_ms(services));
}

static void ask_heads(void *ctx)
{
    struct netd *netd = ctx;
    netd->heads.waiter = (struct order_waiter){.wake = on_heads, .ctx = netd};
    netd->heads.end = (struct store_end){0};
    order_wake(&netd->services.order, &netd->heads.waiter);
}

static struct buf *supervisor_outbox(void *ctx)
{
    struct netd *netd = ctx;
    return child_outbox(netd->child);
}

/* --- The daemon --- */

static enum err open_cluster(struct netd *netd, struct config *config,
                             const struct child_args *args)
{
    struct services *services = &netd->services;
    struct cluster_config cluster = {.loop = services->loop,
                                     .config = config,
                                     .log = netd->log,
                                     .links = netd->links,
                                     .router = services->router,
                                     .faults = &netd->faults,
                                     .formats = &services->formats,
                                     .cluster_id = args->cluster_id,
                                     .boot = args->boot,
                                     .age_ms = args->age_ms,
                                     .has_data = args->had_log,
                                     .format = args->format,
                                     .directory = args->directory,
                                     .ctx = netd,
                                     .supervisor_outbox = supervisor_outbox};
    struct span attached = buf_span(&args->attached);
    struct msg msg;
    if (args->listed && msg_unpack(&attached, &msg) == ERR_OK && msg.tag == TAG_nodes)
        cluster.nodes = msg.u.nodes.nodes;
    return cluster_new(&cluster, &services->cluster);
}

/* The data format, and what raises it without a command. */
static void init_formats(struct netd *netd, const struct child_args *args)
{
    struct services *services = &netd->services;
    const struct config *config = services->config;
    formats_init(&services->formats, cluster_peers(services->cluster), args->format,
                 config->network.request_timeout_ms);
    const enum run_content content = config_run_content(config);
    const uint64_t runs_format = content >= RUN_CONTENT_EVENTS ? DATA_FORMAT_RUNS : 0;
    positions_init(&services->positions,
                   &(struct positions_config){.formats = &services->formats,
                                              .router = services->router,
                                              .had_log = args->had_log,
                                              .new_format = runs_format,
                                              .ctx = netd,
                                              .ask_heads = ask_heads},
                   services_now_ms(services));
    struct retention_rules rules;
    struct span word;
    netd->has_rules =
        retention_parse(span_str(config->deletion.rules), &rules, &word) == NULL && rules.count > 0;
    netd->wanted_format = netd->has_rules ? DATA_FORMAT_DELETION : 0;
    if (content == RUN_CONTENT_EVENTS)
        netd->wanted_format = DATA_FORMAT_RUNS;
}

static void init_routing(struct netd *netd, const struct child_args *args)
{
    struct services *services = &netd->services;
    const struct config *config = services->config;
    services->router = router_new(config, netd->log, args->boot, uv_available_parallelism(),
                                  &(struct router_callbacks){
                                      .ctx = netd,
                                      .outbox = process_outbox,
                                      .flush = flush_process,
                                      .on_bucket_up = on_bucket_up,
                                      .on_bucket_lost = on_bucket_lost,
                                      .send = send_remote,
                                      .on_tail = on_tail,
                                      .on_order_tail = on_order_tail,
                                      .on_overdue = on_overdue,
                                      .read_clocks = read_clocks,
                                  });
    services->coordinator = coordinator_new(&(struct coordinator_config){.config = config,
                                                                         .log = netd->log,
                                                                         .router = services->router,
                                                                         .ctx = services,
                                                                         .random = random_id});
}

enum err netd_init(struct netd *netd, uv_loop_t *loop, struct config *config, const struct log *log,
                   const struct child_args *args)
{
    struct services *services = &netd->services;
    *netd = (struct netd){.log = log};
    *services = (struct services){
        .loop = loop, .config = config, .clients = &netd->clients, .started_ms = uv_now(loop)};
    struct uuid id = uuid_random(services_random(services, 16));
    uuid_format(&id, services->node_id);
    netd->clients = (struct clients){.loop = loop,
                                     .config = config,
                                     .log = log,
                                     .start = command_start,
                                     .services = services,
                                     .accounts.acts = &command_acts};
    clients_init(&netd->clients, load_u64(services_random(services, 8)));
    find_faults(netd);
    netd->links = links_new(loop, config, log, args->boot,
                            &(struct links_callbacks){
                                .ctx = netd,
                                .on_link_state = on_link_state,
                                .on_process = on_process,
                                .on_message = on_message,
                            });
    init_routing(netd, args);
    order_init(&services->order, services->router, config, services->started_ms);
    services->hubs = hubs_new(config->partition.count, &(struct tail_ops){
                                                           .ctx = netd,
                                                           .order = &services->order,
                                                           .submit = tail_submit,
                                                           .cancel = tail_cancel,
                                                           .unfollow = tail_unfollow,
                                                           .partition_is_down = tail_is_down,
                                                           .created = subscribe_created,
                                                           .push_room = tail_push_room,
                                                           .damaged = tail_damaged,
                                                       });
    services->lines = lines_of(services->hubs, config->bucket.count);
    enum err err = open_cluster(netd, config, args);
    if (err != ERR_OK)
        return err;
    init_formats(netd, args);
    sentinel_tick(services, services->started_ms);
    heap_tune();
    uv_idle_init(loop, &netd->awake);
    uv_timer_init(loop, &netd->tick);
    netd->tick.data = netd;
    uv_timer_start(&netd->tick, on_tick, TICK_MS, TICK_MS);
    turns_start(&netd->turns, loop, end_turn, netd);
    return ERR_OK;
}

void netd_stop(struct netd *netd, uint64_t deadline_ms)
{
    netd->stop_at_ms = services_now_ms(&netd->services) + deadline_ms;
    clients_stop(&netd->clients);
    cluster_stop(netd->services.cluster);
    log_info(netd->log, "stop.begun", "clients=%lu", netd->clients.count);
}

static void print_times_and_refusals(const struct clients *clients, struct buf *out)
{
    const struct request_pool *requests = &clients->requests;
    const uint64_t *surplus = clients->stats.surplus;
    buf_printf(out,
               "clients_max %lu\nrefused_full %lu\nrefused_address %lu\nrefused_deadline %lu\n",
               clients->max, clients->stats.rejected + surplus[SURPLUS_OF_ALL],
               surplus[SURPLUS_OF_ADDRESS], surplus[SURPLUS_LATE]);
    for (unsigned i = 0; i < ERROR_CODES_MAX && requests->codes[i].code != NULL; i++)
        buf_printf(out, "errors_%s %lu\n", requests->codes[i].code, requests->codes[i].count);
    histogram_print(&requests->append_times, "append_us", out);
    histogram_print(&requests->read_times, "read_us", out);
}

static void print_transactions(const struct coordinator *coordinator, struct buf *out)
{
    struct coordinator_stats stats;
    coordinator_get_stats(coordinator, &stats);
    buf_printf(out,
               "outcome_committed %lu\noutcome_repeated %lu\noutcome_changed %lu\n"
               "outcome_refused %lu\noutcome_unknown %lu\ntransactions_late %lu\n"
               "holds_recovered %lu\ntransactions_active %lu\n",
               stats.committed, stats.repeated, stats.changed, stats.refused, stats.unknown,
               stats.late, stats.recovered, stats.active);
}

void netd_print_stats(struct netd *netd, struct buf *out)
{
    const struct clients *clients = &netd->clients;
    const struct client_stats *stats = &clients->stats;
    const struct command_stats *done = &netd->services.stats;
    const struct hubs *hubs = netd->services.hubs;
    struct router_stats router;
    router_get_stats(netd->services.router, &router);
    buf_printf(out,
               "clients %lu\nstrangers %lu\nsubscriptions %lu\n"
               "connections %lu\nrejected %lu\ncommands %lu\nerrors %lu\nappends %lu\n"
               "events %lu\nevents_read %lu\nevents_pushed %lu\nbytes_in %lu\nbytes_out "
               "%lu\nappend_frames %lu\n"
               "appends_in_frames %lu\nappends_sent_again %lu\nappends_waiting %lu\nbytes_waiting "
               "%lu\nmemory_bytes %lu\nreads_shown %lu\n",
               clients->count, clients->strangers.count, hubs_subscriptions(hubs),
               stats->connections, stats->rejected, done->commands, clients->requests.errors,
               done->appends, done->events_appended, done->events_read, hubs_pushed(hubs),
               stats->bytes_in, stats->bytes_out, router.frames, router.frame_appends,
               router.resent, router.queued_appends, router.queued_bytes, services_memory_bytes(),
               router.shown);
    buf_printf(out, "conditions_held %lu\nconditions_failed %lu\ncondition_reads %lu\n",
               done->conditions_held, done->conditions_failed, router.condition_reads);
    buf_printf(out, "certificate_expiry_s %lu\n", clients->tls.expires_s);
    buf_printf(out, "position_ahead_us %lu\n",
               node_clock_ahead_ns(router_clock(netd->services.router), read_clocks(netd)) / 1000);
    buf_printf(out, "order_lag_ms %lu\n",
               live_lag_ms(netd->services.order.live, services_now_ms(&netd->services)));
    buf_printf(out, "cut_off %d\n", netd->services.contact.is_cut_off);
    print_times_and_refusals(clients, out);
    print_transactions(netd->services.coordinator, out);
    accounts_print_stats(&clients->accounts, out);
    faults_print(&netd->faults, out);
    cluster_print_stats(netd->services.cluster, out);
}

static void on_tick(uv_timer_t *timer)
{
    struct netd *netd = timer->data;
    const struct services *services = &netd->services;
    uint64_t now = services_now_ms(services);
    router_tick(services->router, now);
    find_faults(netd); /* before clients_tick ends a pause in accepting */
    cluster_tick(services->cluster, services->stats.commands, netd->clients.accounts.hash);
    if (netd->wanted_format > netd->services.formats.ready)
        ask_for_format(netd, now);
    formats_tick(&netd->services.formats);
    positions_tick(&netd->services.positions, now);
    subscriptions_tick(services->hubs, now);
    hubs_tick(services->hubs, now);
    order_tick(&netd->services.order, now);
    clients_tick(&netd->clients);
    block_tick(&netd->services, now);
    sentinel_tick(&netd->services, now);
    lines_tick(&netd->services.lines, now, config_has_others(services->config));
    if (now >= netd->trim_at_ms)
        give_back_memory(netd, now);
}

static void find_faults(struct netd *netd)
{
    const struct clients *clients = &netd->clients;
    struct span why;
    netd->faults.bits = 0;
    enum accounts_state users = accounts_get_state(&clients->accounts, &why);
    if (users != ACCOUNTS_FINE)
        faults_add(&netd->faults, users == ACCOUNTS_STALE ? FAULT_USERS_STALE : FAULT_LOCKED_OUT,
                   why);
    find_certificate_faults(netd);
    const char *full = NULL;
    if (!clients->accepting && clients->accept_warning_at_ms != 0)
        full = "netd can't accept connections: it lacks file descriptors or memory";
    else if (clients->count >= clients->max && clients->max < clients->config->network.max_clients)
        full = "clients use all file descriptors: raise the limit (ulimit -Hn, LimitNOFILE)";
    else if (clients->count >= clients->max)
        full = "network.max_clients is reached: raise it, or close idle connections";
    if (full != NULL)
        faults_add(&netd->faults, FAULT_NO_CONNECTIONS, span_str(full));
}

static void find_certificate_faults(struct netd *netd)
{
    const struct tls_server *tls = &netd->clients.tls;
    struct span why;
    enum tls_state state = tls_server_get_state(tls, &why);
    if (state != TLS_FINE)
        faults_add(&netd->faults,
                   state == TLS_STALE ? FAULT_CERTIFICATE_STALE : FAULT_NO_CERTIFICATE, why);
    uint64_t now_s = clock_wall_ms() / 1000;
    if (tls->context == NULL || (tls->begins_s <= now_s && now_s < tls->expires_s))
        return;
    char text[FAULT_WHY_LEN];
    snprintf(text, sizeof text, "renew %s, or correct this machine's clock",
             netd->clients.config->network.tls_cert_file);
    faults_add(&netd->faults, FAULT_CERTIFICATE_INVALID, span_str(text));
}

/* No command asks for the formats that keys need. They wait until all nodes know them, and rules
 * don't wait for runs. */
static void ask_for_format(struct netd *netd, uint64_t now_ms)
{
    struct formats *formats = &netd->services.formats;
    struct buf why = {0};
    const enum format_answer answer = formats_ask(formats, netd->wanted_format, now_ms, &why);
    if (answer == FORMAT_REFUSED && netd->has_rules)
        (void)formats_ask(formats, DATA_FORMAT_DELETION, now_ms, &why);
    buf_release(&why);
}

/* Resident, but not in use. The heap keeps what lies below anything that is still in use: most of
 * what a crowd of clients had that has left. */
static uint64_t spare_bytes(void)
{
    struct mallinfo2 heap = mallinfo2();
    uint64_t resident = services_memory_bytes(), used = heap.uordblks + heap.hblkhd;
    return resident > used ? resident - used : 0;
}

static void give_back_memory(struct netd *netd, uint64_t now_ms)
{
    uint64_t spare = spare_bytes();
    netd->trim_at_ms = now_ms + TRIM_MS;
    if (spare >= netd->spare_min + HEAP_SPARE_BYTES) {
        malloc_trim(0);
        netd->spare_min = spare_bytes();
    }
    netd->spare_min = min_u64(netd->spare_min, spare);
}

/* The end of a turn. Calls leave before replies are written: the buckets can work meanwhile. */
static void end_turn(void *ctx)
{
    struct netd *netd = ctx;
    struct clients *clients = &netd->clients;
    struct order *order = &netd->services.order;
    do {
        order_run(order, services_now_ms(&netd->services));
        bool room = router_take_room_made(netd->services.router);
        room |= coordinator_take_room_made(netd->services.coordinator);
        room |= formats_take_news(&netd->services.formats);
        room |= positions_take_news(&netd->services.positions);
        struct client *dirty = clients_process(clients, room);
        send_calls(netd);
        clients_write(clients, dirty);
    } while (clients->dirty != NULL || order_has_work(order));
    send_calls(netd);
    wake_for_order(netd);
    leave_if_quiet(netd);
    uint64_t format = netd->child != NULL ? formats_take_question(&netd->services.formats) : 0;
    if (format != 0)
        child_need_format(netd->child, format);
    if (netd->child != NULL)
        child_flush(netd->child);
    if (router_is_gathering(netd->services.router)) {
        uv_idle_start(&netd->awake, stay_awake);
        sched_yield(); /* those who are waited for may need this processor */
    } else {
        uv_idle_stop(&netd->awake);
    }
}

/* A round of promises may be due before anything else happens. */
static void wake_for_order(struct netd *netd)
{
    const struct order *order = &netd->services.order;
    const uint64_t now_ms = services_now_ms(&netd->services);
    const uint64_t due_ms = order_has_work(order) ? now_ms : order_due_ms(order);
    if (due_ms != 0)
        turns_set_wait(&netd->turns, max_u64(due_ms, now_ms) - now_ms);
}

/* While this is started, the loop looks for events, but doesn't sleep: its timers count
 * milliseconds. */
static void stay_awake(uv_idle_t *awake)
{
    (void)awake;
}

/* Calls leave before answers to clients: buckets and nodes work while those are written. */
static void send_calls(struct netd *netd)
{
    struct call *call;
    struct msg reply;
    uint64_t now_ns = uv_hrtime();
    while ((call = router_take_shown(netd->services.router, now_ns, &reply)) != NULL) {
        call->done(call, &reply);
        now_ns = uv_hrtime();
    }
    router_flush(netd->services.router, services_now_ms(&netd->services), now_ns);
    links_flush_all(netd->links);
    cluster_flush(netd->services.cluster);
}

static void leave_if_quiet(struct netd *netd)
{
    struct clients *clients = &netd->clients;
    if (!clients->stopping || netd->said_bye || netd->child == NULL)
        return;
    if (services_now_ms(&netd->services) < netd->stop_at_ms &&
        !(clients_are_quiet(clients) && cluster_flushed(netd->services.cluster)))
        return;
    clients_hang_up(clients);
    netd->said_bye = true;
    log_debug(netd->log, "stop.done", "clients=%lu", clients->count);
    child_bye(netd->child);
}
