/* Numbers that all nodes of a cluster share. */
#include "netd/peers/settings.h"

#include <stdio.h>

#include "common/data_format.h"
#include "common/generation.h"

static bool explain_release(const struct peer_settings *own, const struct peer_settings *theirs,
                            uint32_t node, struct span version, struct buf *to);

struct peer_settings peer_settings_own(const struct config *config, bool has_data, uint64_t format)
{
    return (struct peer_settings){.node_count = config->node.count,
                                  .bucket_count = config->bucket.count,
                                  .partition_count = config->partition.count,
                                  .replication_factor = config->replication.factor,
                                  .has_data = has_data,
                                  .knows = DATA_FORMAT,
                                  .format = format};
}

static bool is_too_old(struct span version)
{
    char text[32];
    (void)snprintf(text, sizeof text, "%.*s", (int)version.len, (const char *)version.ptr);
    return strverscmp(text, PEER_RELEASE_MIN) < 0;
}

struct peer_settings peer_settings_of(const struct msg_peer_hello *hello)
{
    return (struct peer_settings){.is_too_old = is_too_old(hello->version),
                                  .node_count = hello->node_count,
                                  .bucket_count = hello->bucket_count,
                                  .partition_count = hello->partition_count,
                                  .replication_factor = hello->replication_factor,
                                  .has_data = hello->has_data,
                                  .knows = hello->knows,
                                  .format = hello->format,
                                  .generation = hello->generation,
                                  .log_id = hello->log_id,
                                  .parent_generation = hello->parent_generation};
}

bool peer_settings_have_generation(const struct peer_settings *settings)
{
    return !uuid_equal(&settings->log_id, &(struct uuid){0});
}

static bool are_of_one_store(const struct peer_settings *a, const struct peer_settings *b)
{
    return a->generation == b->generation || !peer_settings_have_generation(a) ||
           !peer_settings_have_generation(b);
}

static bool fit(const struct peer_settings *a, const struct peer_settings *b)
{
    return a->node_count == b->node_count && a->bucket_count == b->bucket_count &&
           a->partition_count == b->partition_count &&
           a->replication_factor == b->replication_factor && a->knows >= b->format &&
           b->knows >= a->format;
}

bool peer_settings_agree(const struct peer_settings *a, const struct peer_settings *b)
{
    return fit(a, b) && are_of_one_store(a, b);
}

/* Whether `split` is the store of `other` after one or more splits, as far as a hello shows. A
 * later restore of the old buckets has the same id too, but a higher generation. */
static bool was_split(const struct peer_settings *split, const struct peer_settings *other)
{
    return split->parent_generation != 0 && uuid_equal(&split->log_id, &other->log_id) &&
           split->bucket_count > other->bucket_count && split->generation > other->generation;
}

bool peer_settings_own_wrong(const struct peer_settings *own, const struct peer_settings *theirs)
{
    if (theirs->is_too_old)
        return false;
    if (own->knows < theirs->format || theirs->knows < own->format)
        return own->knows < theirs->format;
    struct peer_settings split = *own;
    split.bucket_count = theirs->bucket_count;
    const bool will_follow = was_split(theirs, own) && fit(&split, theirs);
    return theirs->has_data && !own->has_data && !peer_settings_agree(own, theirs) && !will_follow;
}

/* Whether `late` may be about to switch as `split` has. A hello doesn't show whether it has taken
 * part in that split (netd/cluster/split.c). */
static bool may_follow(const struct peer_settings *late, const struct peer_settings *split)
{
    return split->parent_generation == late->generation + 1;
}

void peer_settings_explain(const struct peer_settings *own, const struct peer_settings *theirs,
                           uint32_t node, struct span version, struct buf *to)
{
    if (explain_release(own, theirs, node, version, to))
        return;
    const bool may_switch = may_follow(own, theirs) || may_follow(theirs, own);
    if (may_switch ||
        (own->has_data && theirs->has_data && (was_split(own, theirs) || was_split(theirs, own)))) {
        buf_printf(to,
                   "this node has %lu buckets and node %u has %lu: the one with fewer %shas missed "
                   "the start of a split, or is another store. Once its data isn't needed, empty "
                   "its directory, and start it as `sierradb cluster add` says on the other one",
                   own->bucket_count, node, theirs->bucket_count,
                   may_switch ? "is about to switch. If it doesn't, it " : "");
        return;
    }
    if (fit(own, theirs) && !are_of_one_store(own, theirs)) {
        buf_printf(to,
                   "this node has the generation %s, and node %u has %s: one of them was restored. "
                   "Unless the other one follows it by itself, give that an empty data directory",
                   generation_name(own->generation).text, node,
                   generation_name(theirs->generation).text);
        return;
    }
    bool own_wrong = peer_settings_own_wrong(own, theirs);
    bool their_wrong = peer_settings_own_wrong(theirs, own);
    const struct {
        const char *name;
        uint64_t own, theirs;
    } numbers[] = {
        {"node.count", own->node_count, theirs->node_count},
        {"bucket.count", own->bucket_count, theirs->bucket_count},
        {"partition.count", own->partition_count, theirs->partition_count},
        {"replication.factor", own->replication_factor, theirs->replication_factor},
    };
    if (own_wrong)
        buf_printf(to, "node %u refuses this node", node);
    else if (their_wrong)
        buf_printf(to, "this node refuses node %u", node);
    else
        buf_printf(to, "this node and node %u refuse each other", node);
    const char *gap = ": ";
    for (unsigned i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        if (numbers[i].own == numbers[i].theirs)
            continue;
        buf_printf(to, "%s%s is %lu here and %lu there", gap, numbers[i].name, numbers[i].own,
                   numbers[i].theirs);
        gap = ", ";
    }
    if (own_wrong || their_wrong)
        buf_printf(to, "; start %s with the cluster's settings and an empty data directory",
                   own_wrong ? "this one" : "that one");
    else
        buf_printf(to, "; all nodes of a cluster need the same");
}

/* False: the two programs can work together. */
static bool explain_release(const struct peer_settings *own, const struct peer_settings *theirs,
                            uint32_t node, struct span version, struct buf *to)
{
    if (theirs->is_too_old)
        buf_printf(to,
                   "this node refuses node %u, which runs %.*s: from a release before "
                   PEER_RELEASE_MIN ", upgrade all nodes at once",
                   node, (int)version.len, (const char *)version.ptr);
    else if (own->knows < theirs->format)
        buf_printf(to,
                   "node %u refuses this node, which runs " SIERRADB_VERSION
                   ": the cluster's data has format %lu; upgrade this node to %.*s",
                   node, theirs->format, (int)version.len, (const char *)version.ptr);
    else if (theirs->knows < own->format)
        buf_printf(to,
                   "this node refuses node %u, which runs %.*s: the cluster's data has format %lu; "
                   "upgrade that node to " SIERRADB_VERSION,
                   node, (int)version.len, (const char *)version.ptr, own->format);
    else
        return false;
    return true;
}
