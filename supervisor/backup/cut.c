/* Truncates a log at its first corrupt segment:
 *
 * 1. The corrupt segment is rewritten with its entries before the corruption (prefix.h). If not
 *    even its beginning can be read, it is dropped whole.
 * 2. If the next segment's checkpoint begins exactly at the new end, by index and hash chain, no
 *    entry was lost, and the later segments stay.
 * 3. Otherwise the later segments are removed, the newest first. */
#include "supervisor/backup/cut.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/log/segment.h"
#include "bucketd/disk_posix.h"
#include "common/config_keys.h"

static enum err read_begin(struct disk *disk, const struct wal_config *wal, uint64_t segment,
                           struct log_end *ret_end);
static enum err check_followed(struct disk *disk, const struct wal_config *wal, uint64_t segment,
                               const struct log_end *end, bool *is_followed);

bool cut_parse(const char *option, const char *list, bool buckets[static BUCKET_COUNT_MAX])
{
    for (const char *at = list; at != NULL;) {
        const char *comma = strchrnul(at, ',');
        char word[24];
        uint64_t bucket;
        int len = snprintf(word, sizeof word, "%.*s", (int)(comma - at), at);
        if (len >= (int)sizeof word || !config_parse_u64(word, &bucket) ||
            bucket >= BUCKET_COUNT_MAX) {
            fprintf(stderr, "sierradb: expected buckets after --%s, as 0,3; got '%s'\n", option,
                    list);
            return false;
        }
        buckets[bucket] = true;
        at = *comma == ',' ? comma + 1 : NULL;
    }
    return true;
}

bool cut_log(const char *dir, const struct wal_config *wal, const struct log *log, uint64_t segment,
             uint64_t *segments, struct log_end *ret_end)
{
    struct disk *disk = disk_posix_open(dir, log);
    if (disk == NULL)
        return false;
    struct log_end end;
    uint64_t left = segment + 1;
    enum err err = prefix_write(
        &(struct prefix){
            .from = disk, .to = disk, .wal = wal, .segment = segment, .idx = PREFIX_INTACT},
        &end);
    bool nothing_lost = false;
    if (err == ERR_OK) {
        err = check_followed(disk, wal, segment, &end, &nothing_lost);
    } else if (err == ERR_NOTFOUND || err == ERR_CORRUPT) {
        left = segment;
        err = read_begin(disk, wal, segment, &end);
    }
    for (; err == ERR_OK && !nothing_lost && *segments > left; --*segments) {
        char name[32];
        err = wal_dir_remove(disk, wal_segment_dir(*segments - 1, name), false);
    }
    disk_posix_close(disk);
    if (err != ERR_OK)
        fprintf(stderr, "sierradb: %s: segment %" PRIu64 ": %s\n", dir, segment, err_text(err));
    else if (!nothing_lost)
        *ret_end = end;
    return err == ERR_OK;
}

static enum err read_begin(struct disk *disk, const struct wal_config *wal, uint64_t segment,
                           struct log_end *ret_end)
{
    struct wal_state state;
    struct wal_config_at in_force;
    enum err err = wal_start_read(disk, wal, segment, &state, &in_force);
    if (err != ERR_OK)
        return err;
    *ret_end = log_end_of(&state);
    free(state.next_seq);
    return ERR_OK;
}

/* Sets *is_followed if the next segment's own checkpoint says that it begins at `end`. */
static enum err check_followed(struct disk *disk, const struct wal_config *wal, uint64_t segment,
                               const struct log_end *end, bool *is_followed)
{
    struct wal_scan scan = {0};
    struct wal_reader reader;
    struct wal_front front;
    struct wal_pass pass;
    const enum err err = wal_pass_open(&pass, &reader, disk, wal, segment + 1, &scan, &front);
    if (err != ERR_OK)
        return err == ERR_IO ? err : ERR_OK;
    wal_pass_close(&pass);
    *is_followed = !wal_front_unknown(&front) && front.checkpoint.last_idx == end->last.idx &&
                   front.checkpoint.last_chain == end->last.chain;
    return ERR_OK;
}
