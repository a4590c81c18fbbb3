/* Tests the division of a bucket's log into the logs of several buckets, which `restore --buckets`
 * uses, on what a simulated run has left. In one seed of SEED_SHARE, a copy of each replica's disk
 * (the parent) is divided into 2 to 8 children. Each child must have the parent's transactions of
 * its partitions, in order and unchanged but for the log index that a deletion names. It must also
 * have valid positions, and the parent's locks (holds) and consumer groups for those partitions.
 * Each erasure must leave a mark in every child, after the transactions that came before it.
 * All logs are read by a pass over their files, which the division doesn't use.
 *
 * A bucket is a shard with one log, and has the partitions whose number modulo the bucket count is
 * its own. A position is an event's number in the global order. A log's `high` is its highest
 * position, or the highest bound that an ENTRY_BOUND has promised readers. ENTRY_PREPARE and
 * ENTRY_SETTLED take and release the locks of a two-phase commit, and ENTRY_GROUP changes consumer
 * groups. */
#include "tests/sim/cluster/cl_oracle.h"

#include "bucketd/core/division.h"
#include "bucketd/core/groups/state.h"
#include "bucketd/core/log/deletion.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/log/prepare.h"
#include "bucketd/core/log/segment.h"
#include "tests/sim/planted/planted.h"
#include "supervisor/files/verify_positions.h"

#define SEED_SHARE   4U
#define CHILDREN_MAX 8U

struct live_entry {
    struct entry_head head;
    uint64_t position, begun_ms;
    size_t at, len; /* the entry's range in whole_log.bytes */
};

struct whole_log {
    struct sim_disk *disk;
    struct wal_config config;
    struct buf entries, bytes;
    uint64_t segments, begun_ms;
    struct wal_scan_result end;
    struct groups groups;
};

static void divide(struct oracle *oracle, struct whole_log *parent, uint32_t child_count);
static const char *read_log(struct whole_log *log);
static bool follows(const struct whole_log *log, const struct wal_scan_result *next);
static void on_entry(void *ctx, const struct wal_entry *entry);
static void on_cut(void *ctx, uint64_t from_idx);
static struct wal_entry entry_of(const struct whole_log *log, const struct live_entry *live);
static void release_log(struct whole_log *log);
static const char *compare_entries(const struct whole_log *parent, const struct whole_log *child);
static bool erases(struct span entry);
static bool must_have(const struct whole_log *child, const struct live_entry *entry);
static const char *compare_events(struct span old, struct span own, uint64_t idx);
static bool is_renumbered(struct event_read *old, struct event_read *own, uint64_t idx);
static const char *check_positions(const struct whole_log *child);
static bool have_same_holds(const struct whole_log *parent, const struct whole_log *child);
static const char *compare_groups(const struct whole_log *parent, const struct whole_log *child);
static bool is_same_part(const struct part *old, const struct part *own);
static bool has_same_consumers(const struct group *old, const struct group *own);

void oracle_divide_at_rest(struct oracle *oracle)
{
    const struct cluster *cluster = oracle->cluster;
    const struct bucket_config *config = &cluster->swarm.config;
    const uint32_t most = config->partition_count / config->bucket_count;
    const uint64_t seed = cluster->options.seed;
    const int plant = cluster->options.plant;
    const bool is_planted = plant >= PLANT_DIVIDED_ENTRY_KEPT && plant <= PLANT_DIVIDED_UNBOUND;
    if (most < 2 || (seed % SEED_SHARE != 0 && !is_planted))
        return;
    for (uint32_t i = 0; i < cluster->wanted.count && !oracle_failed(oracle); i++) {
        const uint32_t node = cluster->wanted.list[i];
        struct whole_log parent = {.disk = sim_disk_clone(cluster->nodes[node].node.disk),
                                   .config = {.cluster_id = config->cluster_id,
                                              .node = node,
                                              .bucket = config->bucket,
                                              .bucket_count = config->bucket_count,
                                              .partition_count = config->partition_count,
                                              .segment_bytes = config->segment_bytes,
                                              .replica_count = config->replica_count}};
        PLANT(&parent.config, cl_planted_bug(&cluster->options));
        /* Damage that the replica hasn't met yet would end a backup. */
        if (read_log(&parent) == NULL)
            divide(oracle, &parent, (uint32_t)min_u64(most, 2U << (seed / SEED_SHARE + i) % 3));
        release_log(&parent);
    }
}

static void divide(struct oracle *oracle, struct whole_log *parent, uint32_t child_count)
{
    struct whole_log logs[CHILDREN_MAX];
    struct division_child children[CHILDREN_MAX];
    const struct disk_hooks hooks = {0};
    for (uint32_t i = 0; i < child_count; i++) {
        logs[i] = (struct whole_log){.disk = sim_disk_new(NULL, &hooks), .config = parent->config};
        logs[i].config.bucket += i * parent->config.bucket_count;
        logs[i].config.bucket_count *= child_count;
        children[i] = (struct division_child){.disk = sim_disk_interface(logs[i].disk),
                                              .config = logs[i].config};
    }
    const struct division_task task = {.disk = sim_disk_interface(parent->disk),
                                       .config = &parent->config,
                                       .segments = parent->segments,
                                       .last_idx = parent->end.last_idx,
                                       .children = children,
                                       .child_count = child_count};
    uint64_t segment = 0;
    const enum err err = division_run(&task, &segment);
    if (err != ERR_OK)
        oracle_fail(oracle, "division", "node %u: segment %lu: %s", parent->config.node, segment,
                    err_name(err));
    for (uint32_t i = 0; i < child_count; i++) {
        const char *wrong = oracle_failed(oracle) ? NULL : read_log(&logs[i]);
        if (wrong == NULL && logs[i].segments != children[i].segments)
            wrong = "it has other segments than were told";
        wrong = wrong != NULL ? wrong : compare_entries(parent, &logs[i]);
        if (wrong == NULL && !have_same_holds(parent, &logs[i]))
            wrong = "it holds other keys between its transactions";
        wrong = wrong != NULL ? wrong : check_positions(&logs[i]);
        wrong = wrong != NULL ? wrong : compare_groups(parent, &logs[i]);
        if (wrong != NULL && !oracle_failed(oracle))
            oracle_fail(oracle, "division", "node %u: bucket %u of %u: %s", parent->config.node,
                        logs[i].config.bucket, logs[i].config.bucket_count, wrong);
        release_log(&logs[i]);
    }
    oracle->totals.divisions++;
}

/* --- reading a log --- */

/* Reads a whole log into memory, and replays its groups. Like the comparisons below, this returns
 * what is wrong, or NULL. */
static const char *read_log(struct whole_log *log)
{
    struct disk *disk = sim_disk_interface(log->disk);
    const struct wal_scan scan = {.ctx = log, .on_entry = on_entry, .on_cut = on_cut};
    for (;; log->segments++) {
        const struct format_salt salt = wal_salt(&log->config, log->segments);
        struct segment_header header;
        struct wal_scan_result result;
        const enum err err = wal_header_peek(disk, &salt, &header);
        if (err == ERR_NOTFOUND && log->segments > 0)
            break;
        log->begun_ms = err == ERR_OK ? header.begun_ms : 0;
        if (err != ERR_OK ||
            wal_scan_segment(disk, log->segments, &salt, &scan, &result) != ERR_OK ||
            result.problems > 0)
            return "a segment is corrupt";
        if (!follows(log, &result))
            return "a checkpoint isn't the end of the segment before";
        log->end = result;
    }
    log->groups = (struct groups){.bucket = log->config.bucket,
                                  .bucket_count = log->config.bucket_count,
                                  .partition_count = log->config.partition_count};
    for (size_t i = 0; i < BUF_COUNT(struct live_entry, &log->entries); i++) {
        const struct wal_entry entry =
            entry_of(log, &BUF_ITEMS(struct live_entry, &log->entries)[i]);
        if (!groups_apply(&log->groups, wal_entry_changes(&entry), 0))
            return "changes don't fit its groups";
    }
    return NULL;
}

/* Tells whether the checkpoint that opens a segment describes the end of the log before it. */
static bool follows(const struct whole_log *log, const struct wal_scan_result *next)
{
    const struct checkpoint *begin = &next->checkpoint;
    const struct wal_stamps stamps = wal_checkpoint_stamps(begin);
    return begin->last_idx == log->end.last_idx && begin->last_chain == log->end.last_chain &&
           begin->config_idx == log->end.config_idx && stamps.high == log->end.stamps.high &&
           stamps.reached == log->end.stamps.reached;
}

static void on_entry(void *ctx, const struct wal_entry *entry)
{
    struct whole_log *log = ctx;
    const struct live_entry live = {*entry->head, entry->position, log->begun_ms, log->bytes.len,
                                    entry->bytes.len};
    buf_append(&log->entries, &live, sizeof live);
    buf_append_span(&log->bytes, entry->bytes);
}

/* The log records a truncation, which drops the entries from `from_idx` on. */
static void on_cut(void *ctx, uint64_t from_idx)
{
    struct whole_log *log = ctx;
    log->entries.len = min_u64(log->entries.len, (from_idx - 1) * sizeof(struct live_entry));
}

static struct wal_entry entry_of(const struct whole_log *log, const struct live_entry *live)
{
    return (struct wal_entry){.head = &live->head,
                              .bytes = span_of(log->bytes.ptr + live->at, live->len)};
}

static void release_log(struct whole_log *log)
{
    sim_disk_free(log->disk);
    buf_release(&log->entries);
    buf_release(&log->bytes);
    groups_clear(&log->groups);
}

/* --- entries --- */

/* The child must have its share of the parent's entries in their order, and no other
 * transaction. */
static const char *compare_entries(const struct whole_log *parent, const struct whole_log *child)
{
    const struct live_entry *olds = BUF_ITEMS(struct live_entry, &parent->entries);
    const struct live_entry *owns = BUF_ITEMS(struct live_entry, &child->entries);
    const size_t count = BUF_COUNT(struct live_entry, &child->entries);
    size_t at = 0; /* the idx of the child's last entry that was compared */
    for (size_t i = 0; i < BUF_COUNT(struct live_entry, &parent->entries); i++) {
        const struct live_entry *old = &olds[i];
        if (old->head.kind == ENTRY_TX && erases(entry_of(parent, old).bytes) &&
            child->groups.records.divided_idx < at)
            return "an erasure of its parent has left no mark";
        if (!must_have(child, old))
            continue;
        while (at < count && owns[at].head.kind != ENTRY_TX &&
               (owns[at].head.kind != old->head.kind || owns[at].position != old->position))
            at++;
        if (at == count || owns[at].head.kind != old->head.kind)
            return "an entry is missing, or a transaction is there in its place";
        const struct live_entry *own = &owns[at++];
        if (own->head.term != old->head.term)
            return "an entry has another term";
        if (own->begun_ms != old->begun_ms)
            return "an entry is in a segment of another age";
        const char *wrong = old->head.kind == ENTRY_TX
                                ? compare_events(entry_of(parent, old).bytes,
                                                 entry_of(child, own).bytes, own->head.idx)
                                : NULL;
        if (wrong != NULL)
            return wrong;
    }
    for (; at < count; at++) {
        if (owns[at].head.kind == ENTRY_TX)
            return "it has a transaction that the parent hasn't";
    }
    return child->end.stamps.high == parent->end.stamps.high
               ? NULL
               : "its highest position or bound differs";
}

static bool erases(struct span entry)
{
    struct event_read event;
    struct deletion deletion;
    ASSERT(event_read(entry, &event));
    for (struct span list = event.view.deletes; deletion_next(&list, &deletion);) {
        if (deletion_erases(&deletion))
            return true;
    }
    return false;
}

/* The entries of groups and locks are left out here, and compared by their effect below. */
static bool must_have(const struct whole_log *child, const struct live_entry *entry)
{
    if (entry->head.kind == ENTRY_TX)
        return entry->head.partition % child->config.bucket_count == child->config.bucket;
    return entry->head.kind != ENTRY_GROUP && entry->head.kind != ENTRY_PREPARE &&
           entry->head.kind != ENTRY_SETTLED;
}

static const char *compare_events(struct span old, struct span own, uint64_t idx)
{
    struct event_read a;
    struct event_read b;
    while (event_read(old, &a) && event_read(own, &b)) {
        if (a.view.deletes.len > 0) {
            if (!is_renumbered(&a, &b, idx))
                return "a deletion isn't the same with its new idx";
        } else if (a.len != b.len || memcmp(old.ptr + RECORD_CRC_BYTES, own.ptr + RECORD_CRC_BYTES,
                                            a.len - RECORD_CRC_BYTES) != 0) {
            return "an event differs";
        }
        old = span_of(old.ptr + a.len, old.len - a.len);
        own = span_of(own.ptr + b.len, own.len - b.len);
    }
    return old.len == 0 && own.len == 0 ? NULL : "a transaction has other events";
}

/* Tells whether two deletion events are the same, except that the child's metadata names `idx` as
 * its entry. Their headers are compared by writing both without content. */
static bool is_renumbered(struct event_read *old, struct event_read *own, uint64_t idx)
{
    struct event_read *events[] = {old, own};
    struct buf contents[2] = {0};
    struct buf heads[2] = {0};
    struct buf wanted = {0};
    for (unsigned i = 0; i < 2; i++) {
        const size_t bound = events[i]->len + EVENT_BYTES_BOUND;
        ASSERT(event_complete(events[i], &contents[i]) == ERR_OK);
        buf_append_zeros(&heads[i], bound);
        heads[i].len = event_write_emptied(heads[i].ptr, events[i], 0);
    }
    const struct span metadata = old->view.metadata;
    const uint8_t *rest =
        memmem(metadata.ptr, metadata.len, ",\"streams\"", strlen(",\"streams\""));
    ASSERT(rest != NULL);
    buf_printf(&wanted, "{\"entry\":%lu", idx);
    buf_append(&wanted, rest, metadata.len - (size_t)(rest - metadata.ptr));
    const bool same = span_equal(buf_span(&heads[0]), buf_span(&heads[1])) &&
                      span_equal(own->view.metadata, buf_span(&wanted)) &&
                      span_equal(own->view.payload, old->view.payload) &&
                      span_equal(own->view.name, old->view.name);
    for (unsigned i = 0; i < 2; i++) {
        buf_release(&contents[i]);
        buf_release(&heads[i]);
    }
    buf_release(&wanted);
    return same;
}

/* Checks the child's positions as `sierradb verify` does. They must ascend, and lie in the child's
 * lane, its share of the numbers. */
static const char *check_positions(const struct whole_log *child)
{
    struct verify_positions positions = {
        .lane = position_lane(child->config.bucket, child->config.bucket_count)};
    const char *wrong = NULL;
    for (size_t i = 0; i < BUF_COUNT(struct live_entry, &child->entries) && wrong == NULL; i++) {
        const struct live_entry *live = &BUF_ITEMS(struct live_entry, &child->entries)[i];
        const struct wal_entry entry = entry_of(child, live);
        struct event_view event;
        uint64_t at = 0;
        uint32_t offset;
        verify_positions_on_entry(&positions, live->head.term,
                                  live->head.kind == ENTRY_BOUND ? live->position : 0);
        while (wrong == NULL && wal_entry_event(&entry, &at, NULL, &event, &offset) == ERR_OK)
            wrong = verify_positions_on_event(&positions, event.position);
    }
    return wrong;
}

/* --- holds --- */

static bool is_of_child(const struct whole_log *child, uint64_t partition)
{
    return partition % child->config.bucket_count == child->config.bucket;
}

/* Appends a prepare's keys to `out`: those of the child, or all. Returns false if there are
 * none. */
static bool print_keys(const struct prepare *prepare, const struct whole_log *child, bool all,
                       struct buf *out)
{
    const size_t before = out->len;
    struct rec_prepared_key key;
    for (struct span list = prepare->keys;
         list.len > 0 && rec_next_prepared_key(&list, &key) == ERR_OK;) {
        const uint32_t partition = uuid_hash(&key.partition_key) % child->config.partition_count;
        if (all || is_of_child(child, partition))
            rec_pack_prepared_key(out, &key);
    }
    return out->len > before;
}

/* Prints where the child's keys are locked and freed among its transactions, and with which
 * outcome. */
static void print_holds(const struct whole_log *log, const struct whole_log *child, struct buf *out)
{
    struct buf open = {0};
    for (size_t i = 0; i < BUF_COUNT(struct live_entry, &log->entries); i++) {
        const struct live_entry *live = &BUF_ITEMS(struct live_entry, &log->entries)[i];
        const struct span bytes = entry_of(log, live).bytes;
        struct prepare prepare;
        struct settled settled;
        if (live->head.kind == ENTRY_TX && is_of_child(child, live->head.partition)) {
            buf_printf(out, "tx;");
        } else if (live->head.kind == ENTRY_PREPARE && prepare_read(bytes, &prepare, NULL) &&
                   print_keys(&prepare, child, log == child, out)) {
            BUF_PUSH(struct uuid, &open, prepare.transaction_id);
            buf_append(out, &prepare.commit_event, sizeof prepare.commit_event);
            buf_printf(out, "%lu %lu;", prepare.position, prepare.deadline);
        } else if (live->head.kind == ENTRY_SETTLED && settled_read(bytes, &settled)) {
            for (size_t k = 0; k < BUF_COUNT(struct uuid, &open); k++) {
                if (!uuid_equal(&BUF_ITEMS(struct uuid, &open)[k], &settled.transaction_id))
                    continue;
                BUF_ITEMS(struct uuid, &open)[k] = (struct uuid){0};
                buf_printf(out, "%zu %d;", k, settled.committed);
            }
        }
    }
    buf_release(&open);
}

static bool have_same_holds(const struct whole_log *parent, const struct whole_log *child)
{
    struct buf old = {0};
    struct buf own = {0};
    print_holds(parent, child, &old);
    print_holds(child, child, &own);
    const bool same = span_equal(buf_span(&old), buf_span(&own));
    buf_release(&old);
    buf_release(&own);
    return same;
}

/* --- groups --- */

/* A group has one `part` for each partition, with the next event to deliver and the pending
 * (unacknowledged) ones. */
static const char *compare_groups(const struct whole_log *parent, const struct whole_log *child)
{
    uint64_t parts = 0;
    for (size_t i = 0; i < groups_count(&parent->groups); i++) {
        const struct group *old = groups_at(&parent->groups, i);
        const struct group *own = groups_find(&child->groups, old->label.key, old->label.name);
        for (uint32_t k = 0; k < old->part_count; k++) {
            const uint32_t partition = old->parts[k].partition;
            if (partition % child->config.bucket_count != child->config.bucket)
                continue;
            parts++;
            if (own == NULL || own->token != old->token || !has_same_consumers(old, own))
                return "a group is missing, or has other consumers";
            if (!is_same_part(&old->parts[k], group_find_part(own, partition)))
                return "a group has another place, or other pending events";
        }
    }
    return parts == child->groups.parts ? NULL : "it has a group that the parent hasn't";
}

static bool is_same_part(const struct part *old, const struct part *own)
{
    bool same = own != NULL && own->next == old->next && own->count == old->count;
    for (uint32_t i = 0; same && i < old->count; i++) {
        const struct pending *a = &old->events[i];
        const struct pending *b = &own->events[i];
        same = a->number == b->number && a->tag == b->tag &&
               a->holding.holder == b->holding.holder && a->holding.token == b->holding.token &&
               a->holding.deliveries == b->holding.deliveries;
    }
    return same;
}

static bool has_same_consumers(const struct group *old, const struct group *own)
{
    bool same = old->consumers.len == own->consumers.len;
    for (size_t i = 0; same && i < BUF_COUNT(struct consumer *, &old->consumers); i++) {
        const struct consumer *a = BUF_ITEMS(struct consumer *, &old->consumers)[i];
        const struct consumer *b = BUF_ITEMS(struct consumer *, &own->consumers)[i];
        same = a->holder == b->holder && span_equal(a->label.name, b->label.name);
    }
    return same;
}
