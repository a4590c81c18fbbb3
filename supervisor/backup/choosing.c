/* The first phase of `sierradb restore`: it chooses the backup that each bucket is restored from,
 * and refuses what can't be restored. choosing_run demands, in this order:
 *
 * 1. All backups are of one cluster. Each bucket takes the most advanced log (choice_is_behind).
 * 2. No two backups have diverged (divergence.h).
 * 3. The buckets that --truncate and --accept-loss name exist.
 * 4. Every bucket that should have a log is in some backup, unless the operator gives it up.
 * 5. The number of buckets fits, and no corrupt log is to be divided.
 * 6. The chosen backups reach the position of --until.
 * 7. The chosen backups match their checksums. This is late, because it reads all their files.
 * 8. The segments of each chosen log fit together.
 *
 * The first demand that fails is explained on stderr. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "supervisor/backup/divide.h"
#include "supervisor/backup/divergence.h"
#include "supervisor/backup/restoring.h"
#include "supervisor/files/sums.h"

static bool is_used(const struct restore *restore, const struct source *source)
{
    for (uint32_t i = 0; i < restore->sources[0].meta->bucket_count; i++) {
        if (restore->buckets[i].source == source)
            return true;
    }
    return false;
}

/* Demand 7. A backup from which no bucket is taken isn't read. */
static bool check_sources(struct restore *restore)
{
    struct buf error = {0};
    for (size_t i = 0; i < restore->count && error.len == 0; i++) {
        const struct source *source = &restore->sources[i];
        if (!is_used(restore, source) || source->is_unpacked)
            continue;
        progress_begin(&restore->progress, "check",
                       sums_bytes(buf_span(&source->store.sums), source->store.dir));
        if (sums_check(buf_span(&source->store.sums), source->store.dir, progress_told,
                       &restore->progress, &error))
            progress_end(&restore->progress);
        else
            source_refuse_damaged(source, buf_span(&error));
    }
    const bool good = error.len == 0;
    buf_release(&error);
    return good;
}

/* Demand 8. A download's segments were written from one hash chain. */
static bool check_strays(const struct restore *restore)
{
    for (uint32_t i = 0; i < restore->sources[0].meta->bucket_count; i++) {
        const struct choice *choice = &restore->buckets[i];
        if (choice->source != NULL && !choice->source->is_unpacked &&
            !choice_check_strays(choice, i))
            return false;
    }
    return true;
}

static bool choose(struct restore *restore)
{
    const struct meta *first = restore->sources[0].meta;
    restore->buckets = calloc(first->bucket_count, sizeof *restore->buckets);
    ASSERT(restore->buckets != NULL);
    for (size_t i = 0; i < restore->count; i++) {
        const struct source *source = &restore->sources[i];
        if (!uuid_equal(&source->meta->cluster_id, &first->cluster_id) ||
            source->meta->bucket_count != first->bucket_count ||
            source->meta->partition_count != first->partition_count) {
            fprintf(stderr, "sierradb: %s and %s are backups of different clusters\n",
                    restore->sources[0].store.dir, source->store.dir);
            return false;
        }
        for (uint32_t bucket = 0; bucket < first->bucket_count; bucket++) {
            const struct choice choice = choice_of(source, bucket);
            if (choice.idx > 0 && !choice_is_behind(&choice, &restore->buckets[bucket]))
                restore->buckets[bucket] = choice;
        }
    }
    for (uint32_t bucket = 0; bucket < first->bucket_count; bucket++) {
        if (!choice_check(&restore->buckets[bucket], bucket))
            return false;
    }
    return true;
}

/* Returns true if the bucket should have a log. A single node may have been told to run only some
 * buckets, so its backup may rightly lack one that has never run. A cluster, which has several
 * nodes or a membership list (`listed`), always has all. */
static bool is_expected(const struct restore *restore, uint32_t bucket)
{
    for (size_t i = 0; i < restore->count; i++) {
        const struct source *source = &restore->sources[i];
        if (source->meta->node_count > 1 || source->meta->listed ||
            meta_had_log(source->meta, bucket))
            return true;
    }
    return false;
}

static bool check_named(const struct restore *restore)
{
    const uint32_t count = restore->sources[0].meta->bucket_count;
    for (uint32_t i = 0; i < BUCKET_COUNT_MAX; i++) {
        if (i >= count && (restore->truncates[i] || restore->accepts[i]))
            fprintf(stderr, "sierradb: --%s: there is no bucket %u; bucket.count is %u\n",
                    restore->truncates[i] ? "truncate" : "accept-loss", i, count);
        else if (restore->truncates[i] && restore->accepts[i])
            fprintf(stderr,
                    "sierradb: name bucket %u after --truncate or --accept-loss, not both\n", i);
        else
            continue;
        return false;
    }
    return true;
}

/* Demand 4. It also passes on the warnings of incomplete backups. */
static bool check_buckets(struct restore *restore)
{
    const uint32_t count = restore->sources[0].meta->bucket_count;
    bool all = true;
    for (uint32_t i = 0; i < count; i++) {
        const struct choice *choice = &restore->buckets[i];
        for (size_t k = 0; k < json_array_size(choice->warnings); k++) {
            const char *text = json_string_value(json_array_get(choice->warnings, k));
            result_warn(restore, "%s", text != NULL ? text : "");
        }
        if (choice->source != NULL || !is_expected(restore, i))
            continue;
        /* Both options mean the same if nothing is left. */
        restore->truncates[i] |= restore->accepts[i];
        if (restore->truncates[i])
            result_warn(restore, "bucket %u is in none of the backups, and starts empty", i);
        else
            fprintf(stderr,
                    "sierradb: bucket %u is in none of these backups: name those of other nodes, "
                    "too. If there is none, --truncate %u starts it empty\n",
                    i, i);
        all = all && restore->truncates[i];
    }
    return all;
}

bool choosing_check_count(struct restore *restore, const struct meta *meta)
{
    const struct member *member = restore->member;
    if (options_get(restore->options, "buckets") == NULL)
        restore->bucket_count = meta->bucket_count;
    else if (!divide_check(restore->bucket_count, meta))
        return false;
    if (member == NULL)
        return true;
    /* Settings with the bucket count from before a split keep working. */
    const bool is_outgrown =
        meta_allows_lower_count(meta) && member->bucket_count < restore->bucket_count;
    const bool count_fits =
        member->takes_any_count || is_outgrown || member->bucket_count == restore->bucket_count;
    if (member->partition_count != meta->partition_count)
        fprintf(stderr,
                "sierradb: the restored store has partition.count %" PRIu32
                ", but this node has %" PRIu32 ". Start all nodes with the store's number\n",
                meta->partition_count, member->partition_count);
    if (!count_fits)
        fprintf(stderr,
                "sierradb: the restored store has bucket.count %" PRIu64
                ", but this node has %" PRIu32
                ". Start all nodes with the store's number or without that key%s\n",
                restore->bucket_count, member->bucket_count,
                member->bucket_count > meta->bucket_count ? ", or divide it with --buckets" : "");
    return count_fits && member->partition_count == meta->partition_count;
}

static bool check_divisible(const struct restore *restore)
{
    const struct meta *meta = restore->sources[0].meta;
    bool all = true;
    for (uint32_t i = 0; i < meta->bucket_count && restore_is_divided(restore); i++) {
        if (!restore->buckets[i].corrupt || restore->truncates[i] || restore->accepts[i])
            continue;
        fprintf(
            stderr,
            "sierradb: bucket %u is corrupt, and can't be divided. Leave out --buckets, give up "
            "its corrupt events with --accept-loss %u, or all after its first corruption with "
            "--truncate %u\n",
            i, i, i);
        all = false;
    }
    return all;
}

static bool check_until(struct restore *restore)
{
    for (size_t i = 0; i < restore->count; i++) {
        const struct source *source = &restore->sources[i];
        restore->high = max_u64(restore->high, source->position);
        if (is_used(restore, source))
            until_add_backup(&restore->until, source);
    }
    return until_check(&restore->until);
}

bool choosing_run(struct restore *restore)
{
    for (size_t i = 0; i < restore->count; i++) {
        if (!source_open(&restore->sources[i]))
            return false;
    }
    return choose(restore) && divergence_rule_out(restore->sources, restore->count) &&
           check_named(restore) && check_buckets(restore) &&
           choosing_check_count(restore, restore->sources[0].meta) && check_divisible(restore) &&
           check_until(restore) && check_sources(restore) && check_strays(restore);
}
