/* An error of the archive doesn't count as a problem of the cluster, because a rolling restart that
 * waits for "nothing is wrong" may be what repairs it.
 *
 * A bucket's position is the one up to which the archive has its events, so the lowest one is the
 * cut that a restore would reach. */
#include "supervisor/operator/archive_json.h"

#include <inttypes.h>
#include <stdio.h>

#include "proto/recovery_point.h"
#include "supervisor/operator/lossy_json.h"

struct summary {
    uint64_t position; /* the lowest of the buckets'; UINT64_MAX: there is no bucket */
    uint64_t lag_ms, upload_ms;
    uint64_t scrubbed_ms; /* the earliest; UINT64_MAX: no node leads a bucket */
    uint64_t recovery, recovery_ms;
    uint64_t state; /* the worst */
    json_t *errors, *unshipped;
};

static struct summary begin(void)
{
    return (struct summary){.position = UINT64_MAX,
                            .scrubbed_ms = UINT64_MAX,
                            .errors = json_array(),
                            .unshipped = json_array()};
}

static void add_error(struct summary *summary, const char *name, struct span text)
{
    if (text.len == 0)
        return;
    struct buf error = {0};
    buf_printf(&error, "%s%.*s", name, (int)text.len, (const char *)text.ptr);
    json_array_append_new(summary->errors, lossy_json(buf_span(&error)));
    buf_release(&error);
}

/* Each node reports the recovery point of the whole cluster, so the first one counts. */
static void take_recovery(struct summary *summary, const struct rec_gossip_note *note)
{
    if (summary->recovery != RECOVERY_UNTOLD)
        return;
    summary->recovery = note->recovery;
    summary->recovery_ms = note->recovery_ms;
}

static json_t *number_if(bool is_there, uint64_t number)
{
    return is_there ? json_integer((json_int_t)number) : json_null();
}

static void add_node(struct summary *summary, const struct rec_gossip_note *note, const char *name)
{
    const struct rec_archive_checks checks = archive_checks_of(note->checks);
    summary->lag_ms = max_u64(summary->lag_ms, note->lag_ms);
    summary->upload_ms = max_u64(summary->upload_ms, note->upload_ms);
    if (note->buckets.len > 0)
        summary->scrubbed_ms = min_u64(summary->scrubbed_ms, checks.scrubbed_ms);
    take_recovery(summary, note);
    add_error(summary, name, note->error);
    add_error(summary, name, checks.peer_error);
    add_error(summary, name, checks.damage);
    add_error(summary, name, checks.key_advice);
}

static void add_bucket(struct summary *summary, const struct rec_shipped_bucket *bucket)
{
    summary->position = min_u64(summary->position, bucket->position);
    summary->state = max_u64(summary->state, bucket->state);
}

static json_t *end(struct summary *summary)
{
    const char *divergence = archive_state_text(summary->state);
    const bool has_cut = summary->position != 0 && summary->position != UINT64_MAX;
    if (divergence != NULL)
        json_array_append_new(summary->errors, json_string(divergence));
    json_t *json =
        json_pack("{s:o, s:I, s:b, s:b, s:o, s:o}", "position",
                  has_cut ? json_sprintf("%" PRIu64, summary->position) : json_null(), "lag_ms",
                  (json_int_t)summary->lag_ms, "ships", summary->position != UINT64_MAX, "diverged",
                  divergence != NULL, "errors", summary->errors, "unshipped", summary->unshipped);
    const bool has_none = summary->recovery == RECOVERY_NONE;
    json_object_set_new(json, "recovery_point_age_ms",
                        number_if(summary->recovery == RECOVERY_KNOWN, summary->recovery_ms));
    json_object_set_new(json, "no_backup_ms", number_if(has_none, summary->recovery_ms));
    json_object_set_new(json, "upload_ms", number_if(has_none, summary->upload_ms));
    json_object_set_new(json, "scrubbed_ms",
                        number_if(summary->scrubbed_ms != 0 && summary->scrubbed_ms != UINT64_MAX,
                                  summary->scrubbed_ms));
    return json;
}

json_t *archive_json_of_node(const struct msg_status_reply *status)
{
    const struct rec_gossip_note note = gossip_note_of(status->note);
    struct rec_shipped_bucket bucket;
    if (!note.archives)
        return NULL;
    struct summary summary = begin();
    add_node(&summary, &note, "");
    for (struct span list = note.buckets; rec_next_shipped_bucket(&list, &bucket) == ERR_OK;)
        add_bucket(&summary, &bucket);
    return end(&summary);
}

json_t *archive_json_of_cluster(const struct msg_cluster_reply *cluster)
{
    struct rec_report_node node;
    struct rec_report_replica replica;
    uint64_t bucket_count = 0;
    if (!archive_is_on(cluster))
        return NULL;
    const struct rec_gossip_note own = gossip_note_of(cluster->own_note);
    struct summary summary = begin();
    take_recovery(&summary, &own);
    for (struct span nodes = cluster->nodes; rec_next_report_node(&nodes, &node) == ERR_OK;) {
        const struct rec_gossip_note note = gossip_note_of(node.note);
        char name[32];
        (void)snprintf(name, sizeof name, "node %" PRIu64 ": ", node.node);
        if (node.alive)
            add_node(&summary, &note, name);
    }
    for (struct span list = cluster->replicas; rec_next_report_replica(&list, &replica) == ERR_OK;)
        bucket_count = max_u64(bucket_count, replica.bucket + 1);
    for (uint64_t i = 0; i < bucket_count; i++) {
        struct rec_shipped_bucket bucket = {0};
        if (!archive_find_bucket(cluster, i, &bucket))
            json_array_append_new(summary.unshipped, json_integer((json_int_t)i));
        add_bucket(&summary, &bucket);
    }
    return end(&summary);
}
