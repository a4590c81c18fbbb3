/* Rebuilds the table of timers as a start does: it loads the newest intact snapshot, and replays
 * the segments after it. This machine's clock decides which schedules are due. */
#include "supervisor/backup/schedules.h"

#include <time.h>

#include "bucketd/core/groups/file.h"
#include "bucketd/core/log/segment.h"
#include "bucketd/core/log/snapshot.h"
#include "bucketd/readonly/disk_read.h"

static void on_entry(void *ctx, const struct wal_entry *entry)
{
    timer_table_on_entry(ctx, entry);
}

static void on_cut(void *ctx, uint64_t from_idx)
{
    timer_table_on_cut(ctx, from_idx);
}

static void count_aging(const struct timer_table *table, struct schedule_count *count)
{
    /* The heap has every stream with MAXAGE, because no leader has looked at them yet. */
    const struct buf *heap = &table->retentions.by_time.heap;
    for (size_t i = 0; i < BUF_COUNT(struct timer *, heap); i++) {
        const struct retention_timer *timer = BUF_ITEMS(const struct retention_timer *, heap)[i];
        if (timer->stored.flags != 0) /* An empty stream has nothing to trim. */
            continue;
        size_t at = min_u64(count->aging++, AGING_NAMED_MAX);
        for (; at > 0 && count->shortest[at - 1].retention.max_age_s > timer->stored.max_age_s;
             at--) {
            if (at < AGING_NAMED_MAX)
                count->shortest[at] = count->shortest[at - 1];
        }
        if (at == AGING_NAMED_MAX)
            continue;
        count->shortest[at].retention = timer->stored;
        memcpy(count->shortest[at].name, timer->stream, timer->stored.stream_len);
    }
}

/* The restore may have cut the last segment, so that segment's own snapshot isn't used. */
bool schedules_count(const char *dir, const struct wal_config *config, uint64_t segments,
                     struct schedule_count *count)
{
    struct disk *disk = disk_read_open(dir);
    struct timer_table table = {.seed = timer_table_seed(&config->cluster_id)};
    struct groups groups = {.bucket = config->bucket,
                            .bucket_count = config->bucket_count,
                            .partition_count = config->partition_count};
    struct wal_point end;
    uint64_t segment = segments - 1;
    for (; segment > 0; segment--) {
        const struct format_salt salt = wal_salt(config, segment - 1);
        if (groups_file_read(disk, &salt, &groups, &table, &end) == ERR_OK)
            break;
    }
    const struct snapshot_replay replay = {.ctx = &table, .on_entry = on_entry, .on_cut = on_cut};
    enum err err = ERR_OK;
    for (struct wal_scan_result result; err == ERR_OK && segment < segments; segment++)
        err = snapshot_replay(disk, config, segment, &replay, &result);
    struct timespec now;
    if (err == ERR_OK && clock_gettime(CLOCK_REALTIME, &now) == 0) {
        count_aging(&table, count);
        count->waiting += table.schedules.by_stream.count;
        count->due += timer_table_count_due(&table, ((uint64_t)now.tv_sec * 1000) +
                                                        ((uint64_t)now.tv_nsec / NS_PER_MS));
    }
    groups_clear(&groups);
    timer_table_clear(&table);
    return disk_read_finish(disk);
}
