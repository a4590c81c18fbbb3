/* A node's answers as JSON. Scripts rely on the keys: none may be renamed or left out. */
#include "supervisor/operator/answer_json.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "proto/gossip_note.h"
#include "proto/names.h"
#include "supervisor/node/stats.h"
#include "supervisor/operator/archive_json.h"
#include "supervisor/operator/lossy_json.h"
#include "supervisor/operator/split_json.h"

#define CHECKPOINT_STAT "reader_checkpoint_"

static json_t *readers_json(json_t *netd_stats);
static json_int_t reader_ms(const json_t *stats, const char *what, const char *name);
static json_t *texts_json(struct span list);
static json_t *process_json(const struct rec_status_process *p, bool replicated,
                            const json_t *netd_stats);
static void add_replica(json_t *process, const json_t *stats, const json_t *netd_stats);
static json_t *stats_json(struct span text);
static json_t *nodes_json(struct span list);
static json_t *buckets_json(struct span list);
static json_t *replica_json(const struct rec_report_replica *r);

static void set_if_there(json_t *object, const char *name, json_t *value)
{
    if (value != NULL)
        json_object_set_new(object, name, value);
}

/* --- status --- */

json_t *status_json(const struct msg_status_reply *m)
{
    char id[UUID_TEXT_LEN];
    uuid_format(&m->cluster_id, id);
    json_t *waits_for = texts_json(m->waits_for), *processes = json_array();
    json_t *netd_stats = NULL; /* netd stands before the buckets */
    struct span list = m->processes;
    struct rec_status_process p;
    while (rec_next_status_process(&list, &p) == ERR_OK) {
        json_t *process = process_json(&p, m->node_count > 1, netd_stats);
        json_array_append_new(processes, process);
        if (span_equal(p.kind, span_str("netd")))
            netd_stats = json_object_get(process, "stats");
    }
    json_t *status =
        json_pack("{s:o, s:o, s:s%, s:o, s:o, s:I, s:b, s:o, s:o}", "version",
                  lossy_json(m->version), "state", lossy_json(m->state), "cluster_id", id,
                  (size_t)UUID_TEXT_LEN, "dir", lossy_json(m->dir), "client_address",
                  lossy_json(m->client_address), "node", (json_int_t)m->node, "ready",
                  json_array_size(waits_for) == 0, "waits_for", waits_for, "processes", processes);
    ASSERT(status != NULL);
    json_object_set_new(status, "problems", texts_json(m->problems));
    json_object_set_new(status, "notes", texts_json(m->notes));
    json_object_set_new(status, "readers", readers_json(netd_stats));
    set_if_there(status, "archive", archive_json_of_node(m));
    return status;
}

/* netd has three stats for each (netd/cluster/activity.h). Names stay percent-encoded. */
static json_t *readers_json(json_t *netd_stats)
{
    json_t *readers = json_array();
    json_t *checkpoint;
    const char *stat;
    json_object_foreach(netd_stats, stat, checkpoint)
    {
        if (strncmp(stat, CHECKPOINT_STAT, strlen(CHECKPOINT_STAT)) != 0)
            continue;
        const char *name = stat + strlen(CHECKPOINT_STAT);
        json_array_append_new(readers,
                              json_pack("{s:s, s:o, s:I, s:I}", "name", name, "checkpoint",
                                        json_sprintf("%lld", json_integer_value(checkpoint)),
                                        "lag_ms", reader_ms(netd_stats, "lag", name), "idle_ms",
                                        reader_ms(netd_stats, "idle", name)));
    }
    return readers;
}

static json_int_t reader_ms(const json_t *stats, const char *what, const char *name)
{
    char stat[256];
    (void)snprintf(stat, sizeof stat, "reader_%s_%s_ms", what, name);
    return json_integer_value(json_object_get(stats, stat));
}

/* Of report_problem records. */
static json_t *texts_json(struct span list)
{
    json_t *texts = json_array();
    struct rec_report_problem problem;
    while (rec_next_report_problem(&list, &problem) == ERR_OK)
        json_array_append_new(texts, lossy_json(problem.text));
    return texts;
}

static json_t *process_json(const struct rec_status_process *p, bool replicated,
                            const json_t *netd_stats)
{
    bool bucket = span_equal(p->kind, span_str("bucket"));
    bool staged = span_equal(p->kind, span_str("staged"));
    bool child = bucket || staged || span_equal(p->kind, span_str("netd"));
    json_t *json =
        json_pack("{s:o, s:o, s:o, s:I}", "name", lossy_json(p->name), "kind", lossy_json(p->kind),
                  "state", lossy_json(p->state), "restarts", (json_int_t)p->restarts);
    ASSERT(json != NULL);
    if (child) {
        json_object_set_new(json, "boot", json_integer((json_int_t)p->boot));
        json_object_set_new(json, "ready", json_boolean(p->waits_for.len == 0));
    }
    if (bucket || staged) {
        json_object_set_new(json, "index", json_integer((json_int_t)p->index));
        json_object_set_new(json, "link", json_string(p->linked ? "up" : "down"));
    }
    if (p->waits_for.len > 0)
        json_object_set_new(json, "waits_for", lossy_json(p->waits_for));
    if (p->pid != 0) {
        json_object_set_new(json, "pid", json_integer((json_int_t)p->pid));
        json_object_set_new(json, "uptime_ms", json_integer((json_int_t)p->uptime_ms));
        json_object_set_new(json, "rss_bytes", json_integer((json_int_t)p->rss_bytes));
    }
    if (p->stats.len > 0) {
        json_t *stats = stats_json(p->stats);
        json_t *events = json_object_get(stats, "events");
        if ((bucket || staged) && events != NULL)
            json_object_set(json, "events", events);
        json_t *full = json_object_get(stats, "disk_full");
        if (full != NULL)
            json_object_set_new(json, "disk_full", json_boolean(json_integer_value(full) != 0));
        if (bucket && replicated)
            add_replica(json, stats, netd_stats);
        json_object_set_new(json, "appends_per_s", json_real((double)p->appends_per_ks / 1000));
        json_object_set_new(json, "reads_per_s", json_real((double)p->reads_per_ks / 1000));
        json_object_set_new(json, "stats_age_ms", json_integer((json_int_t)p->stats_age_ms));
        json_object_set_new(json, "stats", stats);
    }
    return json;
}

/* Role, term and leader as the bucket says, its lag as netd knows from the others. */
static void add_replica(json_t *process, const json_t *stats, const json_t *netd_stats)
{
    static const char *const names[] = {"role", "term", "leader"};
    for (unsigned i = 0; i < 3; i++) {
        json_t *value = json_object_get(stats, names[i]);
        if (value != NULL)
            json_object_set(process, names[i], value);
    }
    char name[48];
    snprintf(name, sizeof name, "bucket_%lld_lag",
             (long long)json_integer_value(json_object_get(process, "index")));
    json_t *lag = json_object_get(netd_stats, name);
    if (lag != NULL)
        json_object_set(process, "lag", lag);
}

/* All of them; values that are no numbers as text. */
static json_t *stats_json(struct span text)
{
    json_t *object = json_object();
    ASSERT(object != NULL);
    struct span name, value;
    while (stats_next(&text, &name, &value)) {
        char key[256], number[24] = {0};
        snprintf(key, sizeof key, "%.*s", (int)name.len, (const char *)name.ptr);
        bool numeric = value.len > 0 && value.len < sizeof number;
        for (size_t i = 0; numeric && i < value.len; i++)
            numeric = value.ptr[i] >= '0' && value.ptr[i] <= '9';
        if (numeric) {
            memcpy(number, value.ptr, value.len);
            json_object_set_new(object, key, json_integer(strtoll(number, NULL, 10)));
        } else {
            json_object_set_new(object, key, lossy_json(value));
        }
    }
    return object;
}

/* --- cluster status --- */

json_t *cluster_json(const struct msg_cluster_reply *m)
{
    char id[UUID_TEXT_LEN];
    uuid_format(&m->cluster_id, id);
    json_t *status = json_pack(
        "{s:s, s:o, s:s%, s:I, s:I, s:I, s:I, s:o, s:o, s:o}", "state", view_state_name(m->state),
        "cluster", lossy_json(m->cluster), "cluster_id", id, (size_t)UUID_TEXT_LEN, "node",
        (json_int_t)m->node, "node_count", (json_int_t)m->node_count, "replication_factor",
        (json_int_t)m->replication_factor, "partition_count", (json_int_t)m->partition_count,
        "nodes", nodes_json(m->nodes), "buckets", buckets_json(m->replicas), "problems",
        texts_json(m->problems));
    ASSERT(status != NULL);
    json_object_set_new(status, "notes", texts_json(m->notes));
    json_object_set_new(status, "settling", json_boolean(m->settles != 0));
    set_if_there(status, "archive", archive_json_of_cluster(m));
    set_if_there(status, "split", split_json(m));
    struct span list = m->moving;
    struct rec_report_moving moving;
    if (rec_next_report_moving(&list, &moving) == ERR_OK)
        json_object_set_new(status, "moving",
                            json_pack("{s:I, s:I, s:I, s:I}", "copies", (json_int_t)moving.copies,
                                      "bytes", (json_int_t)moving.bytes, "bytes_done",
                                      (json_int_t)moving.bytes_done, "left_ms",
                                      (json_int_t)moving.left_ms));
    return status;
}

static json_t *nodes_json(struct span list)
{
    json_t *nodes = json_array();
    struct rec_report_node n;
    while (rec_next_report_node(&list, &n) == ERR_OK) {
        json_t *node = json_pack(
            "{s:I, s:o, s:o, s:o, s:b, s:b, s:s, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I, "
            "s:I, s:o, s:o}",
            "node", (json_int_t)n.node, "name", lossy_json(n.name), "address",
            lossy_json(n.address), "version", lossy_json(n.version), "self", n.self, "alive",
            n.alive, "health", n.boot != 0 ? view_health_name(n.health) : "unknown", "boot",
            (json_int_t)n.boot, "started_ms", (json_int_t)n.age_ms, "since_ms",
            (json_int_t)n.since_ms, "silent_ms", (json_int_t)n.silent_ms, "rtt_us",
            (json_int_t)n.rtt_us, "buckets", (json_int_t)n.replicas, "leads", (json_int_t)n.leads,
            "load", (json_int_t)n.load, "bytes_in", (json_int_t)n.bytes_in, "bytes_out",
            (json_int_t)n.bytes_out, "items_dropped", (json_int_t)n.items_dropped, "found",
            lossy_json(n.found), "refusal", lossy_json(n.refusal));
        ASSERT(node != NULL);
        json_object_set_new(
            node, "clock_skew_ms",
            json_integer((json_int_t)n.clock_ahead_ms - (json_int_t)n.clock_behind_ms));
        json_object_set_new(node, "zone", lossy_json(n.zone));
        json_object_set_new(node, "preferred", json_boolean(n.preferred != 0));
        const struct rec_gossip_note note = gossip_note_of(n.note);
        if (n.alive && note.disk_size_bytes != 0)
            json_object_set_new(node, "disk_free_bytes",
                                json_integer((json_int_t)note.disk_free_bytes));
        if (n.listed != 0)
            json_object_set_new(node, "listed", json_true());
        if (n.removed != 0)
            json_object_set_new(node, "removed", json_true());
        json_array_append_new(nodes, node);
    }
    return nodes;
}

/* Replicas of one bucket follow one another. */
static json_t *buckets_json(struct span list)
{
    json_t *buckets = json_array(), *bucket = NULL;
    json_int_t number = -1, term = 0;
    struct rec_report_replica r;
    while (rec_next_report_replica(&list, &r) == ERR_OK) {
        if ((json_int_t)r.bucket != number) {
            number = (json_int_t)r.bucket;
            term = 0;
            bucket = json_pack("{s:I, s:n, s:I, s:[]}", "bucket", number, "leader", "term",
                               (json_int_t)0, "replicas");
            ASSERT(bucket != NULL);
            json_array_append_new(buckets, bucket);
        }
        if (r.alive && (json_int_t)r.term > term) {
            term = (json_int_t)r.term;
            json_object_set_new(bucket, "term", json_integer(term));
        }
        if (r.leads)
            json_object_set_new(bucket, "leader", json_integer((json_int_t)r.node));
        json_array_append_new(json_object_get(bucket, "replicas"), replica_json(&r));
    }
    return buckets;
}

static json_t *replica_json(const struct rec_report_replica *r)
{
    json_t *json =
        json_pack("{s:I, s:b, s:s, s:s, s:I, s:b, s:b, s:b}", "node", (json_int_t)r->node, "alive",
                  r->alive, "state", r->known ? view_process_name(r->state) : "unknown", "role",
                  r->alive ? view_role_name(r->role) : "unknown", "term", (json_int_t)r->term,
                  "ready", r->alive && r->ready, "damaged", r->damaged, "disk_full", r->full);
    ASSERT(json != NULL);
    bool known = r->known && r->last_idx != 0;
    json_object_set_new(json, "commit_idx",
                        known ? json_integer((json_int_t)r->commit_idx) : json_null());
    json_object_set_new(json, "last_idx",
                        known ? json_integer((json_int_t)r->last_idx) : json_null());
    json_object_set_new(json, "lag", known ? json_integer((json_int_t)r->lag) : json_null());
    if (r->erasing_ms != 0)
        json_object_set_new(json, "erasing_since_ms", json_integer((json_int_t)r->erasing_ms));
    static const char *const changes[] = {
        [COPY_COMES] = "comes", [COPY_GOES] = "goes", [COPY_SPARE] = "spare"};
    if (r->change != COPY_STAYS && r->change <= COPY_SPARE)
        json_object_set_new(json, "change", json_string(changes[r->change]));
    if (r->change == COPY_COMES)
        json_object_set_new(json, "percent", json_integer((json_int_t)r->percent));
    return json;
}
