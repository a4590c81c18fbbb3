/* INFO and DBSIZE: figures of netd, and of all buckets, each asked once. */

#include "common/limits.h"
#include "netd/commands/groups/work.h"

/* A bucket that doesn't answer in this time is reported as silent: INFO is asked when things are
 * slow. */
#define INFO_TIMEOUT_MS   1000u
#define CACHE_BLOCK_BYTES 65536u

enum section {
    SECTION_SERVER = 1,
    SECTION_CLIENTS = 2,
    SECTION_MEMORY = 4,
    SECTION_PERSISTENCE = 8,
    SECTION_STATS = 16,
    SECTION_REPLICATION = 32,
    SECTION_CLUSTER = 64,
    SECTION_BUCKETS = 128,
    SECTION_KEYSPACE = 256,
    SECTION_ALL = 511,
    SECTION_CACHE = 512, /* alone: the caches as a map */
    SECTION_GROUPS = 1024, /* only where it is named: it asks leaders, and may be long */
};

static const struct {
    const char *name;
    unsigned bits;
} sections[] = {
    {"SERVER", SECTION_SERVER},     {"CLIENTS", SECTION_CLIENTS},
    {"MEMORY", SECTION_MEMORY},     {"PERSISTENCE", SECTION_PERSISTENCE},
    {"STATS", SECTION_STATS},       {"REPLICATION", SECTION_REPLICATION},
    {"CLUSTER", SECTION_CLUSTER},   {"BUCKETS", SECTION_BUCKETS},
    {"KEYSPACE", SECTION_KEYSPACE}, {"CACHE", SECTION_CACHE},
    {"DEFAULT", SECTION_ALL},       {"ALL", SECTION_ALL},
    {"EVERYTHING", SECTION_ALL},    {"GROUPS", SECTION_GROUPS},
};

static enum handled ask_buckets(struct request *request, uint64_t timeout_ms,
                                void (*answered)(struct request *request));
static enum handled find_sections(struct request *request);
static void on_groups(struct request *request);
static void on_info(struct request *request);
static void render_dbsize(struct request *request);
static void render_cache(struct request *request);
static void render_text(struct request *request);
static void print_server(const struct services *services, const char *mode, struct buf *out);
static void print_clients(const struct services *services, struct buf *out);
static void print_statistics(const struct services *services, struct buf *out);
static void print_cluster(const struct services *services, struct buf *out);
static void print_buckets(const struct request *request, struct buf *out);
static struct msg_info_reply sum(const struct request *request);

enum handled cmd_info(struct request *request, struct args *args)
{
    request->info_sections = args->left == 0 ? SECTION_ALL : 0;
    while (args->left > 0) {
        struct span name;
        if (!args_text(args, "section", &name))
            return HANDLED_FAILED;
        for (unsigned i = 0; i < sizeof sections / sizeof sections[0]; i++)
            if (text_is(name, sections[i].name))
                request->info_sections |= sections[i].bits;
    }
    if ((request->info_sections & SECTION_GROUPS) == 0)
        return find_sections(request);
    request->deadline_ms = services_now_ms(request->services) + INFO_TIMEOUT_MS;
    group_info_section(request, on_groups);
    return HANDLED_LATER;
}

static void on_groups(struct request *request)
{
    if (find_sections(request) == HANDLED_DONE)
        request_done(request);
}

/* All but that of groups. */
static enum handled find_sections(struct request *request)
{
    if ((request->info_sections & (SECTION_BUCKETS | SECTION_KEYSPACE | SECTION_CACHE)) == 0) {
        render_text(request);
        return HANDLED_DONE;
    }
    return ask_buckets(request, INFO_TIMEOUT_MS, on_info);
}

enum handled cmd_dbsize(struct request *request, struct args *args)
{
    if (!args_end(args))
        return HANDLED_FAILED;
    return ask_buckets(request, request->services->config->network.request_timeout_ms,
                       render_dbsize);
}

static enum handled ask_buckets(struct request *request, uint64_t timeout_ms,
                                void (*answered)(struct request *request))
{
    uint32_t count = request->services->config->bucket.count;
    struct lookup *lookups = lookups_new(request, count);
    request->deadline_ms = services_now_ms(request->services) + timeout_ms;
    for (uint32_t i = 0; i < count; i++) {
        lookups[i].partition = LOOKUP_BUCKET;
        lookups[i].bucket = i;
        lookups[i].call.msg.tag = TAG_info_req;
    }
    lookups_send(request, NULL, answered);
    return HANDLED_LATER;
}

static void on_info(struct request *request)
{
    if (request->info_sections == SECTION_CACHE)
        render_cache(request);
    else
        render_text(request);
    lookups_done(request);
}

static void render_dbsize(struct request *request)
{
    if (lookups_succeeded(request, TAG_info_reply))
        resp_number(request_out(request), (int64_t)sum(request).streams);
    lookups_done(request);
}

static void render_cache(struct request *request)
{
    struct buf *out = request_out(request);
    int proto = request->proto;
    struct msg_info_reply total = sum(request);
    uint64_t asked = total.cache_hits + total.cache_misses;
    resp_map(out, proto, 8);
    resp_bulk_str(out, "hits");
    resp_number(out, (int64_t)total.cache_hits);
    resp_bulk_str(out, "misses");
    resp_number(out, (int64_t)total.cache_misses);
    resp_bulk_str(out, "hit_ratio");
    uint64_t thousandths = asked == 0 ? 0 : (total.cache_hits * 1000 + asked / 2) / asked;
    resp_double(out, proto, (double)thousandths / 1000.0);
    resp_bulk_str(out, "entries");
    resp_number(out, (int64_t)total.cache_entries);
    resp_bulk_str(out, "memory_bytes");
    resp_number(out, (int64_t)total.cache_bytes);
    resp_bulk_str(out, "max_bytes");
    resp_number(out, (int64_t)request->services->config->cache.capacity_bytes);
    resp_bulk_str(out, "block_size_bytes");
    resp_number(out, CACHE_BLOCK_BYTES);
    resp_bulk_str(out, "evictions");
    resp_number(out, (int64_t)total.cache_evictions);
}

static void render_text(struct request *request)
{
    struct services *services = request->services;
    struct buf text = {0};
    if ((request->info_sections & SECTION_SERVER) != 0)
        print_server(services, client_mode(request->replies->client), &text);
    if ((request->info_sections & SECTION_CLIENTS) != 0)
        print_clients(services, &text);
    if ((request->info_sections & SECTION_MEMORY) != 0) {
        const uint64_t bytes =
            max_u64(services->node_bytes, services->env->ops->memory_bytes(services->env));
        buf_printf(&text, "# Memory\r\nused_memory:%lu\r\nused_memory_rss:%lu\r\n\r\n", bytes,
                   bytes);
    }
    if ((request->info_sections & SECTION_PERSISTENCE) != 0)
        buf_printf(&text, "# Persistence\r\nloading:0\r\naof_enabled:1\r\n\r\n");
    if ((request->info_sections & SECTION_STATS) != 0)
        print_statistics(services, &text);
    if ((request->info_sections & SECTION_REPLICATION) != 0)
        buf_printf(&text, "# Replication\r\nrole:master\r\nconnected_slaves:0\r\n\r\n");
    if ((request->info_sections & SECTION_CLUSTER) != 0)
        print_cluster(services, &text);
    if ((request->info_sections & SECTION_BUCKETS) != 0)
        print_buckets(request, &text);
    if ((request->info_sections & SECTION_GROUPS) != 0) {
        buf_printf(&text, "# Groups\r\n");
        buf_append_span(&text, buf_span(&request->bytes));
        buf_printf(&text, "\r\n");
    }
    if ((request->info_sections & SECTION_KEYSPACE) != 0) {
        uint64_t streams = sum(request).streams;
        buf_printf(&text, "# Keyspace\r\n");
        if (streams > 0)
            buf_printf(&text, "db0:keys=%lu,expires=0,avg_ttl=0\r\n", streams);
    }
    resp_bulk(request_out(request), buf_span(&text));
    buf_release(&text);
}

static void print_server(const struct services *services, const char *mode, struct buf *out)
{
    uint64_t uptime = (services_now_ms(services) - services->started_ms) / 1000;
    buf_printf(
        out,
        "# "
        "Server\r\nserver_name:sierradb\r\nsierradb_version:%s\r\nredis_version:" REDIS_VERSION
        "\r\nredis_mode:%s\r\narch_bits:%zu\r\n"
        "process_id:%d\r\nrun_id:%s\r\ntcp_address:%s\r\nuptime_in_seconds:%lu\r\nuptime_in_"
        "days:%lu\r\n"
        "bucket_count:%u\r\npartition_count:%u\r\npositions:on\r\n\r\n",
        SIERRADB_VERSION, mode, 8 * sizeof(void *), services->env->process_id, services->node_id,
        services->config->network.client_address, uptime, uptime / 86400,
        services->config->bucket.count, services->config->partition.count);
}

static void print_clients(const struct services *services, struct buf *out)
{
    buf_printf(out,
               "# Clients\r\nconnected_clients:%lu\r\nmaxclients:%lu\r\nblocked_clients:%lu\r\n"
               "subscriptions:%lu\r\n\r\n",
               services->clients->count, services->clients->max, services->blocked.count,
               hubs_subscriptions(services->hubs));
}

static void print_statistics(const struct services *services, struct buf *out)
{
    const struct client_stats *stats = &services->clients->stats;
    const struct command_stats *done = &services->stats;
    struct router_stats router;
    router_get_stats(services->router, &router);
    buf_printf(
        out,
        "# "
        "Stats\r\ntotal_connections_received:%lu\r\nrejected_connections:%lu\r\ntotal_commands_"
        "processed:%lu\r\n"
        "total_error_replies:%lu\r\ntotal_net_input_bytes:%lu\r\ntotal_net_output_bytes:%lu\r\n"
        "appends:%lu\r\nevents_appended:%lu\r\nevents_read:%lu\r\nevents_pushed:%lu\r\n"
        "append_frames:%lu\r\nappends_per_frame:%.2f\r\nappends_sent_again:%lu\r\nappends_waiting:%"
        "lu\r\n\r\n",
        stats->connections, stats->rejected, done->commands, services->clients->requests.errors,
        stats->bytes_in, stats->bytes_out, done->appends, done->events_appended, done->events_read,
        hubs_pushed(services->hubs), router.frames,
        router.frames == 0 ? 0.0 : (double)router.frame_appends / (double)router.frames,
        router.resent, router.queued_appends);
}

/* cluster_enabled:1 would make Redis's clients take us for a Redis Cluster, with its slots. */
static void print_cluster(const struct services *services, struct buf *out)
{
    if (!config_has_others(services->config)) {
        buf_printf(out, "# Cluster\r\ncluster_enabled:0\r\n\r\n");
        return;
    }
    struct cluster_view view;
    cluster_get_view(services->cluster, &view);
    buf_printf(out,
               "# Cluster\r\ncluster_enabled:0\r\ncluster_name:%s\r\ncluster_state:%s\r\n"
               "cluster_node:%u\r\ncluster_known_nodes:%u\r\ncluster_nodes_alive:%u\r\n"
               "cluster_buckets_led:%u\r\ncluster_problems:%u\r\n\r\n",
               services->config->cluster.name, view_state_name(view.state),
               services->config->node.index, view.nodes_shown, view.nodes_alive, view.buckets_led,
               view.problem_count);
    view_release(&view);
}

static void print_buckets(const struct request *request, struct buf *out)
{
    const struct services *services = request->services;
    struct msg_info_reply total = sum(request);
    buf_printf(out, "# Buckets\r\nevents:%lu\r\ndisk_bytes:%lu\r\n", total.events,
               total.disk_bytes);
    for (uint32_t i = 0; i < services->config->bucket.count; i++) {
        const struct msg *answer = &request->lookups[i].answer;
        bool answered = answer->tag == TAG_info_reply;
        struct msg_info_reply info = answered ? answer->u.info_reply : (struct msg_info_reply){0};
        const char *state = answered                                     ? "up"
                            : router_bucket_is_down(services->router, i) ? "down"
                            : router_bucket_is_up(services->router, i)   ? "silent"
                                                                         : "starting";
        buf_printf(out, "bucket%u:state=%s,events=%lu,segments=%lu,disk_bytes=%lu\r\n", i, state,
                   info.events, info.segments, info.disk_bytes);
    }
    buf_printf(out, "\r\n");
}

static struct msg_info_reply sum(const struct request *request)
{
    struct msg_info_reply total = {0};
    for (uint32_t i = 0; i < request->services->config->bucket.count; i++) {
        const struct msg_info_reply *info = &request->lookups[i].answer.u.info_reply;
        if (request->lookups[i].answer.tag != TAG_info_reply)
            continue;
        total.cache_hits += info->cache_hits;
        total.cache_misses += info->cache_misses;
        total.cache_entries += info->cache_entries;
        total.cache_bytes += info->cache_bytes;
        total.cache_evictions += info->cache_evictions;
        total.events += info->events;
        total.streams += info->streams;
        total.disk_bytes += info->disk_bytes;
    }
    return total;
}
