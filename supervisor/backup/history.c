/* Compares the logs of backups by their hash chains. */
#include "supervisor/backup/history.h"

#include <inttypes.h>
#include <stdio.h>

#include "bucketd/core/log/entries.h"
#include "common/layout.h"
#include "supervisor/files/disk_read.h"

static bool check_pair(const struct source *one, const struct source *other);
static bool is_whole_store(const struct source *source);
static bool chains_differ(const struct choice *one, const struct choice *other, uint32_t bucket);
static bool find_chain(const struct choice *choice, uint32_t bucket, uint64_t idx,
                       uint64_t *ret_chain);
static bool refuse(const struct source *one, const struct source *other, const char *why);

bool history_check(const struct source *sources, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        for (size_t k = i + 1; k < count; k++) {
            if (!check_pair(&sources[i], &sources[k]))
                return false;
        }
    }
    return true;
}

/* Histories that went on in different buckets agree in each log. But of two states of a whole
 * store, the later one has all events of the other. */
static bool check_pair(const struct source *one, const struct source *other)
{
    bool is_ahead = false;
    bool is_behind = false;
    for (uint32_t bucket = 0; bucket < one->meta->bucket_count; bucket++) {
        const struct choice ours = choice_of(one, bucket);
        const struct choice theirs = choice_of(other, bucket);
        if (ours.idx == 0 || theirs.idx == 0)
            continue;
        if (chains_differ(&ours, &theirs, bucket)) {
            char why[64];
            (void)snprintf(why, sizeof why, "their logs of bucket %" PRIu32 " differ", bucket);
            return refuse(one, other, why);
        }
        is_ahead |= ours.events > theirs.events;
        is_behind |= ours.events < theirs.events;
    }
    if (is_ahead && is_behind && is_whole_store(one) && is_whole_store(other))
        return refuse(one, other, "each has events that the other lacks");
    return true;
}

static bool is_whole_store(const struct source *source)
{
    return source->meta->node_count == 1 && !source->meta->listed &&
           !json_is_true(json_object_get(source->facts, "incomplete"));
}

/* At the last entry that both know to be committed. Corruption there proves nothing. */
static bool chains_differ(const struct choice *one, const struct choice *other, uint32_t bucket)
{
    const uint64_t idx = min_u64(one->commit_idx, other->commit_idx);
    uint64_t ours;
    uint64_t theirs;
    return idx > 0 && find_chain(one, bucket, idx, &ours) &&
           find_chain(other, bucket, idx, &theirs) && ours != theirs;
}

static bool find_chain(const struct choice *choice, uint32_t bucket, uint64_t idx,
                       uint64_t *ret_chain)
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
    disk_read_close(disk);
    *ret_chain = head.chain;
    return head.idx == idx;
}

static bool refuse(const struct source *one, const struct source *other, const char *why)
{
    fprintf(stderr,
            "sierradb: %s and %s are backups of different histories: %s. That happens when a "
            "store is restored twice, or goes on beside its restored copy. Name only the backups "
            "of one of them\nNothing was restored.\n",
            one->store.dir, other->store.dir, why);
    return false;
}
