/* Each node names its newest object, the sample, in its gossiped note, and the supervisor passes on
 * that of the next node in a ring (peer.h). This node reads that sample at most once in
 * PEER_INTERVALS upload intervals, with PEER_EIGHTHS eighths of a bucket's budget for reading back.
 * The first FAILURES_QUIET failed requests in a row aren't reported.
 *
 * A sample may be merged before it is read. A missing one therefore proves another storage only if
 * a listing has no object that could have replaced it. An object that is corrupt or in cold storage
 * proves that the storage is shared, and its leader repairs it. */
#include "archived/core/peer.h"

#include <inttypes.h>
#include <stdio.h>

#include "archived/core/internal.h"

#define PEER_INTERVALS 12U
#define PEER_EIGHTHS   1U
#define FAILURES_QUIET 2U

static bool shows_same_storage(const struct listing *listing, const struct object_name *name);

void peer_on_reply(struct peer_check *check, const struct msg_archive_reply *reply)
{
    const struct rec_archive_checks peer = archive_checks_of(reply->peer_checks);
    struct peer_sample sample = {reply->peer, reply->generation, (uint32_t)peer.sample_bucket, {0}};
    char text[OBJECT_NAME_SIZE] = "";
    if (peer.sample.len > 0 && peer.sample.len < sizeof text)
        memcpy(text, peer.sample.ptr, peer.sample.len);
    const bool has_sample = !reply->is_waiting && peer.sample_bucket < check->config.bucket_count &&
                            object_name_parse(text, &sample.name);
    if (!has_sample || sample.node != check->sample.node)
        *check = (struct peer_check){.config = check->config, .due_ms = check->due_ms};
    check->has_sample = has_sample;
    check->sample = sample;
}

int64_t peer_due_ms(const struct peer_check *check)
{
    return check->has_sample && check->config.bytes_per_s > 0 ? check->due_ms : INT64_MAX;
}

void peer_on_result(struct peer_check *check, const struct peer_sample *sample,
                    const struct peer_result *result, int64_t now_ms)
{
    check->due_ms =
        now_ms + scrub_pause_ms(&check->config, PEER_EIGHTHS, result->bytes, PEER_INTERVALS);
    if (!check->has_sample || sample->node != check->sample.node)
        return;
    if (result->error != NULL) {
        if (++check->failures > FAILURES_QUIET && !check->is_split)
            (void)snprintf(check->error, sizeof check->error,
                           "can't read the objects of node %" PRIu64 ": %.340s", sample->node,
                           result->error);
        return;
    }
    const bool has_other_key = result->damage == DAMAGE_OTHER_KEY;
    check->failures = 0;
    check->is_split = has_other_key || (result->damage == DAMAGE_MISSING &&
                                        !shows_same_storage(result->listing, &sample->name));
    check->error[0] = '\0';
    if (check->is_split)
        (void)snprintf(check->error, sizeof check->error,
                       "the objects of node %" PRIu64 " %s, so no restore gets all buckets. %s",
                       sample->node,
                       has_other_key ? "are under another key" : "aren't in this node's storage",
                       has_other_key ? "All nodes need the same archive.key_file"
                                     : "All nodes need the same archive.url, and the same mount");
}

/* Whether the listing has the sample or a replacement, which has a higher rank and ends no
 * earlier. */
static bool shows_same_storage(const struct listing *listing, const struct object_name *name)
{
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct object_name *other = &listing_at(listing, i)->name;
        if (other->last >= name->last && !object_outranks(name, other))
            return true;
    }
    return false;
}
