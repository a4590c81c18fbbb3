/* Gives each pair of backups two tests:
 *
 * 1. For each bucket that both have, their hash chains must be equal at the last entry that both
 *    know to be committed. The chain covers all earlier entries, so one comparison is enough.
 * 2. Two copies that went on in different buckets pass test 1. But of two complete states of a
 *    single node, the later has all events of the earlier. So neither may be ahead in one bucket
 *    and behind in another.
 *
 * Either failure proves a divergence. Passing doesn't prove the opposite: a corrupt entry isn't
 * compared, and test 2 can't judge the nodes of a cluster.
 *
 * `backup --keep` needs the opposite proof, that one backup continues another. There the chains
 * must be equal at the earlier one's last entry, and an entry that can't be read fails the test. */
#include "supervisor/backup/divergence.h"

#include <inttypes.h>
#include <stdio.h>

#include "bucketd/core/log/entries.h"
#include "bucketd/readonly/disk_read.h"
#include "common/layout.h"

static bool open_quietly(struct source *source);
static bool has_log_of(const struct source *later, const struct source *earlier, uint32_t bucket);
static bool check_pair(const struct source *one, const struct source *other);
static bool is_whole_store(const struct source *source);
static bool check_chains(const struct choice *one, const struct choice *other, uint32_t bucket);
static bool read_head(const struct choice *choice, uint32_t bucket, uint64_t idx,
                      struct entry_head *ret_head);
static bool refuse(const struct source *one, const struct source *other, const char *why);

bool divergence_rule_out(const struct source *sources, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        for (size_t k = i + 1; k < count; k++) {
            if (!check_pair(&sources[i], &sources[k]))
                return false;
        }
    }
    return true;
}

bool divergence_continues(const char *later_dir, const char *earlier_dir)
{
    struct source later = {.store.dir = later_dir};
    struct source earlier = {.store.dir = earlier_dir};
    bool continues = open_quietly(&later) && open_quietly(&earlier);
    for (uint32_t bucket = 0; continues && bucket < earlier.meta->bucket_count; bucket++)
        continues = has_log_of(&later, &earlier, bucket);
    source_close(&later);
    source_close(&earlier);
    return continues;
}

static bool open_quietly(struct source *source)
{
    struct buf error = {0};
    const bool is_open = source_open_damaged(source) && source->facts != NULL &&
                         meta_read(source->store.dir, &source->meta, &error) == ERR_OK;
    buf_release(&error);
    return is_open;
}

/* The chain can't tell whether an event has kept its content, and a restore may have undone the
 * deletion that took it. So both backups must be of one generation. */
static bool has_log_of(const struct source *later, const struct source *earlier, uint32_t bucket)
{
    const struct choice ours = choice_of(later, bucket);
    const struct choice theirs = choice_of(earlier, bucket);
    struct entry_head found;
    struct entry_head last;
    if (theirs.idx == 0)
        return true;
    return later->meta->generation == earlier->meta->generation && ours.idx >= theirs.idx &&
           read_head(&ours, bucket, theirs.idx, &found) && found.idx == theirs.idx &&
           read_head(&theirs, bucket, theirs.idx, &last) && last.idx == theirs.idx &&
           found.chain == last.chain;
}

/* Tests 1 and 2. */
static bool check_pair(const struct source *one, const struct source *other)
{
    bool is_ahead = false;
    bool is_behind = false;
    for (uint32_t bucket = 0; bucket < one->meta->bucket_count; bucket++) {
        const struct choice ours = choice_of(one, bucket);
        const struct choice theirs = choice_of(other, bucket);
        if (ours.idx == 0 || theirs.idx == 0)
            continue;
        if (!check_chains(&ours, &theirs, bucket))
            return false;
        is_ahead |= ours.events > theirs.events;
        is_behind |= ours.events < theirs.events;
    }
    if (is_ahead && is_behind && is_whole_store(one) && is_whole_store(other))
        return refuse(one, other, "each has events that the other lacks");
    return true;
}

/* Whether this is a complete backup of a single node. */
static bool is_whole_store(const struct source *source)
{
    return source->meta->node_count == 1 && !source->meta->listed &&
           !json_is_true(json_object_get(source->facts, "incomplete"));
}

/* Test 1 for one bucket. */
static bool check_chains(const struct choice *one, const struct choice *other, uint32_t bucket)
{
    const uint64_t idx = min_u64(one->commit_idx, other->commit_idx);
    struct entry_head ours;
    struct entry_head theirs;
    if (idx == 0)
        return true;
    if (!choice_check(one, bucket) || !choice_check(other, bucket))
        return false;
    const bool is_read = read_head(one, bucket, idx, &ours);
    if (!is_read || !read_head(other, bucket, idx, &theirs))
        return source_refuse("%s can't be compared with the other backups. If it stays unreadable, "
                             "leave it out",
                             (is_read ? other : one)->source->store.dir);
    if (ours.idx != idx || theirs.idx != idx || ours.chain == theirs.chain)
        return true;
    char why[64];
    (void)snprintf(why, sizeof why, "their logs of bucket %" PRIu32 " differ", bucket);
    return refuse(one->source, other->source, why);
}

/* Reads the header of the entry `idx`. If that entry is corrupt, the result has another idx.
 * Returns false after an I/O error, with a message on stderr. */
static bool read_head(const struct choice *choice, uint32_t bucket, uint64_t idx,
                      struct entry_head *ret_head)
{
    const struct wal_config wal = source_log(choice->source, bucket);
    const struct layout_path dir = layout_bucket(choice->source->store.dir, bucket);
    struct disk *disk = disk_read_open(dir.text);
    struct entry_head head = {.kind = ENTRY_NOOP};
    bool is_passed = false;
    for (uint64_t segment = choice->segments; segment > 0 && !is_passed; segment--) {
        struct entries entries;
        struct span bytes;
        if (entries_open(&entries, disk, &wal, segment - 1) != ERR_OK)
            continue;
        is_passed = entries.idx < idx;
        entries.idx = idx - 1;
        if (is_passed && entries_next(&entries, idx, &head, &bytes) != ERR_OK)
            head.idx = 0;
        entries_close(&entries);
    }
    *ret_head = head;
    return disk_read_finish(disk);
}

static bool refuse(const struct source *one, const struct source *other, const char *why)
{
    return source_refuse("%s and %s are backups of different histories: %s. That happens when a "
                         "store is restored twice, or goes on beside its restored copy. Name only "
                         "the backups of one of them",
                         one->store.dir, other->store.dir, why);
}
