/* The network daemon: joins its parts, runs the end of each turn, stops. */
#include "netd/netd.h"

#include "common/data_format.h"
#include "common/generation.h"
#include "common/partition_map.h"
#include "netd/clients/client.h"
#include "netd/commands/block.h"
#include "netd/commands/sentinel.h"
#include "netd/commands/status.h"

#define TELL_TIME_EVERY_MS 1000u

static void find_overloads(struct netd *netd, uint64_t now_ms);
static void find_faults(struct netd *netd);
static uint64_t next_wait_ms(const struct netd *netd);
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
    if (bucket < netd->services.config->bucket.count)
        router_local_state(netd->services.router, bucket, up);
}

static void on_message(void *ctx, uint32_t bucket, const struct msg *msg)
{
    struct netd *netd = ctx;
    cluster_on_local_message(netd->services.cluster, bucket, msg);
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

static void on_group_news(void *ctx, uint32_t bucket, uint32_t node,
                          const struct msg_group_news *news)
{
    lines_on_news(&((struct netd *)ctx)->services.lines, bucket, node, news);
}

static void on_leader_lost(void *ctx, uint32_t bucket)
{
    lines_on_leader_lost(&((struct netd *)ctx)->services.lines, bucket);
}

static void pass_news(void *ctx, uint32_t bucket, uint32_t node, const struct msg *msg)
{
    router_tell(ctx, bucket, node, msg);
}

static void random_id(void *ctx, uint8_t bytes[static 16])
{
    memcpy(bytes, services_random(ctx, 16), 16);
}

static struct clock_reading read_clocks(void *ctx)
{
    const struct netd *netd = ctx;
    return services_read_clocks(&netd->services);
}

static struct buf *supervisor_outbox(void *ctx)
{
    const struct netd *netd = ctx;
    return netd->world.supervisor_outbox(netd->world.ctx);
}

static void on_link_state(void *ctx, uint64_t link, bool up)
{
    ((struct netd *)ctx)->tell_time_at_ms = 0;
    msg_pack_link_state(supervisor_outbox(ctx), &(struct msg_link_state){.link = link, .up = up});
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
    log_warn(netd->world.log, "tail.read_failed", "partition=%u error=\"%.*s\"", partition,
             (int)text.len, text.len > 0 ? (const char *)text.ptr : "");
}

/* --- The daemon --- */

static enum err open_cluster(struct netd *netd, struct config *config,
                             const struct child_args *args)
{
    struct services *services = &netd->services;
    struct cluster_config cluster = {.env = services->env,
                                     .config = config,
                                     .log = netd->world.log,
                                     .links = netd->links,
                                     .router = services->router,
                                     .faults = &netd->faults,
                                     .overloads = &netd->overloads,
                                     .formats = &services->formats,
                                     .cluster_id = args->cluster_id,
                                     .boot = args->boot,
                                     .age_ms = args->age_ms,
                                     .has_data = args->had_log,
                                     .is_unborn = args->is_unborn,
                                     .format = args->format,
                                     .directory = args->directory,
                                     .generation = args->generation,
                                     .ctx = netd,
                                     .supervisor_outbox = supervisor_outbox};
    struct span attached = buf_span(&args->attached);
    struct msg msg;
    services->was_never_restored = args->generation == GENERATION_INITIAL;
    if (args->listed && msg_unpack(&attached, &msg) == ERR_OK && msg.tag == TAG_nodes)
        cluster.nodes = msg.u.nodes.nodes;
    return cluster_new(&cluster, &services->cluster);
}

static void init_routing(struct netd *netd, const struct child_args *args)
{
    struct services *services = &netd->services;
    const struct config *config = services->config;
    services->router = router_new(config, netd->world.log, args->boot, services->env->processors,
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
                                      .on_group_news = on_group_news,
                                      .on_leader_lost = on_leader_lost,
                                      .read_clocks = read_clocks,
                                  });
    if (args->is_unborn)
        router_await_restore(services->router);
    const uint64_t hash_seed = load_u64(services_random(services, 8));
    services->coordinator = coordinator_new(&(struct coordinator_config){.config = config,
                                                                         .hash_seed = hash_seed,
                                                                         .log = netd->world.log,
                                                                         .router = services->router,
                                                                         .ctx = services,
                                                                         .random = random_id});
}

enum err netd_init(struct netd *netd, const struct netd_world *world, struct config *config,
                   const struct child_args *args)
{
    struct services *services = &netd->services;
    struct netd_env *env = world->env;
    const struct log *log = world->log;
    *netd = (struct netd){.world = *world};
    *services = (struct services){
        .env = env, .config = config, .clients = &netd->clients, .started_ms = netd_env_ms(env)};
    struct uuid id = uuid_random(services_random(services, 16));
    uuid_format(&id, services->node_id);
    netd->clients = (struct clients){.env = env,
                                     .io = world->io,
                                     .config = config,
                                     .log = log,
                                     .start = command_start,
                                     .services = services,
                                     .accounts.acts = &command_acts};
    clients_init(&netd->clients, load_u64(services_random(services, 8)));
    find_faults(netd);
    netd->links = links_new(env, config, log, args->boot,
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
    services->lines = (struct lines){.hubs = services->hubs,
                                     .bucket_count = config->bucket.count,
                                     .ctx = services->router,
                                     .pass = pass_news};
    enum err err = open_cluster(netd, config, args);
    if (err != ERR_OK)
        return err;
    formats_init(&services->formats, cluster_peers(services->cluster), args->format, DATA_FORMAT);
    router_begin_positions(services->router);
    sentinel_tick(services, services->started_ms);
    return ERR_OK;
}

void netd_on_bucket_state(void *ctx, uint64_t bucket, enum bucket_state state, bool held)
{
    struct netd *netd = ctx;
    if (bucket >= netd->services.config->bucket.count)
        return;
    router_bucket_state(netd->services.router, (uint32_t)bucket, state);
    cluster_on_bucket_state(netd->services.cluster, (uint32_t)bucket, state, held);
}

void netd_on_bucket_ended(void *ctx, uint64_t bucket, uint64_t boot)
{
    struct netd *netd = ctx;
    if (bucket < netd->services.config->bucket.count)
        cluster_on_bucket_ended(netd->services.cluster, (uint32_t)bucket, boot);
}

void netd_on_format_raised(void *ctx, uint64_t format)
{
    struct netd *netd = ctx;
    formats_on_raised(&netd->services.formats, format, services_now_ms(&netd->services));
    cluster_on_format(netd->services.cluster, format);
}

void netd_on_growth(void *ctx, const struct msg *msg)
{
    struct netd *netd = ctx;
    cluster_on_growth(netd->services.cluster, msg);
    netd->services.formats.peers = cluster_peers(netd->services.cluster);
}

static void find_position(void *ctx)
{
    struct netd *netd = ctx;
    const struct services *services = &netd->services;
    struct msg_position_reply reply = {.req_id = netd->position.req_id};
    const enum order_step step =
        promises_end(services->order.promises, &netd->position.end, &netd->position.waiter);
    if (step == ORDER_PENDING)
        return;
    reply.position = step != ORDER_FAILED ? netd->position.end.position : 0;
    msg_pack_position_reply(supervisor_outbox(netd), &reply);
}

void netd_on_archive(void *ctx, const struct msg *msg)
{
    struct netd *netd = ctx;
    if (msg->tag == TAG_node_note) {
        cluster_set_note(netd->services.cluster, &msg->u.node_note);
        return;
    }
    if (msg->tag == TAG_stop_intake) {
        clients_stop(&netd->clients);
        return;
    }
    order_waiter_leave(&netd->position.waiter);
    netd->position.waiter = (struct order_waiter){.wake = find_position, .ctx = netd};
    netd->position.end = (struct store_end){0};
    netd->position.req_id = msg->u.position_req.req_id;
    order_wake(&netd->services.order, &netd->position.waiter);
}

void netd_stop(struct netd *netd, uint64_t deadline_ms)
{
    netd->stop_at_ms = services_now_ms(&netd->services) + deadline_ms;
    clients_stop(&netd->clients);
    cluster_stop(netd->services.cluster);
    log_info(netd->world.log, "stop.begun", "clients=%lu", netd->clients.count);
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
               router.resent, router.queued_appends, router.queued_bytes,
               netd->world.env->ops->memory_bytes(netd->world.env), router.shown);
    buf_printf(out, "conditions_held %lu\nconditions_failed %lu\ncondition_reads %lu\n",
               done->conditions_held, done->conditions_failed, router.condition_reads);
    buf_printf(out, "position_ahead_us %lu\n",
               node_clock_ahead_ns(router_clock(netd->services.router), read_clocks(netd)) / 1000);
    buf_printf(out, "order_lag_ms %lu\n",
               live_lag_ms(netd->services.order.live, services_now_ms(&netd->services)));
    buf_printf(out, "cut_off %d\nstalled %d\n", netd->services.contact.is_cut_off,
               netd->services.contact.is_stalled);
    buf_printf(out, "ecommits_committed %lu\necommits_repeat %lu\necommits_conflict %lu\n",
               done->commits_committed, done->commits_repeat, done->commits_conflict);
    activity_print(&netd->services.activity, cluster_peers(netd->services.cluster),
                   services_time_ms(&netd->services), out);
    print_times_and_refusals(clients, out);
    print_transactions(netd->services.coordinator, out);
    accounts_print_stats(&clients->accounts, out);
    faults_print(&netd->faults, out);
    overloads_print(&netd->overloads, out);
    cluster_print_stats(netd->services.cluster, out);
}

/* A leader's own clock may be wrong, and would fire schedules early, or misplace its trims. */
static void tell_time(struct netd *netd, uint64_t now_ms)
{
    const struct services *services = &netd->services;
    if (!config_has_others(services->config) || now_ms < netd->tell_time_at_ms)
        return;
    const uint64_t time_ns = node_clock_time_ns(router_clock(services->router), read_clocks(netd));
    const struct msg msg = {.tag = TAG_cluster_time,
                            .u.cluster_time.time_ms = time_ns / POSITIONS_PER_MS};
    if (time_ns == 0)
        return;
    for (uint32_t bucket = 0; bucket < services->config->bucket.count; bucket++)
        router_tell(services->router, bucket, services->config->node.index, &msg);
    netd->tell_time_at_ms = now_ms + TELL_TIME_EVERY_MS;
}

void netd_tick(struct netd *netd)
{
    const struct services *services = &netd->services;
    uint64_t now = services_now_ms(services);
    router_tick(services->router, now);
    coordinator_tick(services->coordinator);
    find_overloads(netd, now);
    find_faults(netd); /* before clients_tick ends a pause in accepting */
    cluster_tick(services->cluster, services->stats.commands, netd->clients.accounts.hash);
    formats_update(&netd->services.formats, now);
    tell_time(netd, now);
    subscriptions_tick(services->hubs, now);
    hubs_tick(services->hubs, now);
    order_tick(&netd->services.order, now);
    clients_tick(&netd->clients);
    block_tick(&netd->services, now);
    sentinel_tick(&netd->services, now);
    lines_tick(&netd->services.lines, now);
    if (activity_is_due(&services->activity, now))
        activity_tick(&netd->services.activity, cluster_peers(services->cluster),
                      &(struct traffic_counts){.appended = services->stats.events_appended,
                                               .read = services->stats.events_read,
                                               .pushed = hubs_pushed(services->hubs),
                                               .append_times = netd->clients.requests.append_times},
                      now, services_time_ms(services));
}

static void find_overloads(struct netd *netd, uint64_t now_ms)
{
    const struct services *services = &netd->services;
    const struct router_waits waits = router_get_waits(services->router);
    const struct peers *peers = cluster_peers(services->cluster);
    struct coordinator_stats transactions;
    coordinator_get_stats(services->coordinator, &transactions);
    const uint64_t reads_ms = max_u64(waits.reads_ms, merge_slots_wait_ms(&services->order.slots));
    const uint64_t link_ms = peers != NULL ? peers_backlog_ms(peers) : 0;
    netd->clients.reads_queue = reads_ms > 0;
    overloads_update(&netd->overloads,
                     (const uint64_t[]){[OVERLOAD_READS] = reads_ms,
                                        [OVERLOAD_APPENDS] = waits.appends_ms,
                                        [OVERLOAD_KEYS] = transactions.wait_ms,
                                        [OVERLOAD_LINK] = link_ms},
                     now_ms);
}

static void find_faults(struct netd *netd)
{
    netd->faults.bits = 0;
    netd->world.io->find_faults(&netd->clients, &netd->faults);
    if (netd->services.cluster != NULL)
        cluster_find_faults(netd->services.cluster, &netd->faults);
}

/* Calls leave before replies are written: the buckets can work meanwhile. */
uint64_t netd_end_turn(struct netd *netd)
{
    struct clients *clients = &netd->clients;
    struct order *order = &netd->services.order;
    const uint64_t due_ms = cluster_due_ms(netd->services.cluster);
    if (due_ms != 0 && services_now_ms(&netd->services) >= due_ms)
        cluster_hurry(netd->services.cluster);
    do {
        order_run(order, services_now_ms(&netd->services));
        bool room = router_take_room_made(netd->services.router);
        room |= coordinator_take_room_made(netd->services.coordinator);
        room |= formats_take_news(&netd->services.formats);
        struct client *dirty = clients_process(clients, room);
        send_calls(netd);
        clients_write(clients, dirty);
    } while (clients->dirty != NULL || order_has_work(order));
    send_calls(netd);
    leave_if_quiet(netd);
    uint64_t format = formats_take_question(&netd->services.formats);
    if (format != 0)
        msg_pack_format_needed(supervisor_outbox(netd),
                               &(struct msg_format_needed){.format = format});
    const struct msg_cut_wanted wanted = {.position =
                                              cluster_take_wanted_cut(netd->services.cluster)};
    if (wanted.position != 0)
        msg_pack_cut_wanted(supervisor_outbox(netd), &wanted);
    for (struct msg_inquiry_req inquiry; status_take_question(&netd->services, &inquiry);)
        msg_pack_inquiry_req(supervisor_outbox(netd), &inquiry);
    return next_wait_ms(netd);
}

/* A round of promises, or the replicas' ticks, may be due before anything else happens. */
static uint64_t next_wait_ms(const struct netd *netd)
{
    const struct order *order = &netd->services.order;
    const uint64_t due[] = {order_due_ms(order), cluster_due_ms(netd->services.cluster)};
    uint64_t wait_ms = order_has_work(order) ? 0 : UINT64_MAX;
    for (size_t i = 0; i < sizeof due / sizeof *due; i++) {
        if (due[i] != 0)
            wait_ms = min_u64(wait_ms, due[i] - min_u64(due[i], services_now_ms(&netd->services)));
    }
    return wait_ms;
}

/* Calls leave before answers to clients: buckets and nodes work while those are written. */
static void send_calls(struct netd *netd)
{
    struct call *call;
    struct msg reply;
    uint64_t now_ns = netd_env_ns(netd->world.env);
    while ((call = router_take_shown(netd->services.router, now_ns, &reply)) != NULL) {
        call->done(call, &reply);
        now_ns = netd_env_ns(netd->world.env);
    }
    router_flush(netd->services.router, services_now_ms(&netd->services), now_ns);
    links_flush_all(netd->links);
    cluster_flush(netd->services.cluster);
}

static void leave_if_quiet(struct netd *netd)
{
    struct clients *clients = &netd->clients;
    if (netd->stop_at_ms == 0 || netd->has_stopped)
        return;
    if (services_now_ms(&netd->services) < netd->stop_at_ms &&
        !(clients_are_quiet(clients) && cluster_flushed(netd->services.cluster)))
        return;
    clients_hang_up(clients);
    netd->has_stopped = true;
    log_debug(netd->world.log, "stop.done", "clients=%lu", clients->count);
}
