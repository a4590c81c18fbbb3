/* Reads a stopped node's settings, and a point for each bucket, from its files:
 *
 * 1. A shared lock on the node's lock file proves that no node runs, and keeps one from starting.
 * 2. meta.json gives the settings. If it is missing or corrupt, or all intact segment headers
 *    contradict it, the first of those gives the cluster's id and the counts instead.
 * 3. Each bucket that has or had a log gets a point of the kind POINT_UNSURE, because no leader can
 *    say how much of that log is committed. */
#include "supervisor/backup/offline.h"

#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "bucketd/core/log/segment.h"
#include "bucketd/readonly/disk_read.h"
#include "common/assert.h"
#include "common/data_format.h"
#include "common/layout.h"
#include "supervisor/node/swap.h"
#include "supervisor/operator/explain.h"

static bool lock_out(const char *dir);
static bool find_header(const char *dir, const struct meta *meta,
                        struct segment_header *ret_header);
static bool read_header(const char *path, struct segment_header *ret_header);
static struct meta *meta_of(const char *dir, const struct segment_header *header);

bool offline_open(const char *dir, struct meta **ret_meta, bool *ret_guessed,
                  struct points *ret_points)
{
    struct buf error = {0};
    struct segment_header header;
    if (!lock_out(dir))
        return false;
    enum err err = meta_read(dir, ret_meta, &error);
    *ret_guessed = (err == ERR_NOTFOUND || err == ERR_CORRUPT) && find_header(dir, NULL, &header);
    if (*ret_guessed) {
        fprintf(stderr,
                "sierradb: warning: %s/meta.json is %s: its settings are taken from the logs\n",
                dir, err == ERR_NOTFOUND ? "missing" : "corrupt");
        *ret_meta = meta_of(dir, &header);
    } else if (err != ERR_OK && explain_dir(dir, false)) {
        fprintf(stderr, "sierradb: %.*s", (int)error.len, (char *)error.ptr);
    }
    buf_release(&error);
    if (err != ERR_OK && !*ret_guessed)
        return false;
    if (swap_check_complete(*ret_meta, &error) != ERR_OK) {
        fprintf(stderr, "sierradb: %.*s", (int)error.len, (char *)error.ptr);
        buf_release(&error);
        return false;
    }
    ASSERT(*ret_meta != NULL);
    if (!find_header(dir, *ret_meta, &header) && find_header(dir, NULL, &header)) {
        fprintf(stderr,
                "sierradb: warning: %s/meta.json contradicts the logs: its settings are taken "
                "from them\n",
                dir);
        meta_close(*ret_meta);
        *ret_meta = meta_of(dir, &header);
        *ret_guessed = true;
    }
    for (uint32_t bucket = 0; bucket < (*ret_meta)->bucket_count; bucket++) {
        if (access(layout_bucket(dir, bucket).text, F_OK) == 0 ||
            (!*ret_guessed && meta_had_log(*ret_meta, bucket)))
            points_add(ret_points, &(struct point){.bucket = bucket, .kind = POINT_UNSURE});
    }
    return true;
}

/* The lock is a shared one, because the directory may be mounted read-only. The descriptor stays
 * open, so the lock lasts until the process ends. */
static bool lock_out(const char *dir)
{
    char path[4096];
    snprintf(path, sizeof path, "%s/lock", dir);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    struct flock lock = {.l_type = F_RDLCK, .l_whence = SEEK_SET};
    if (fd < 0 ? errno == ENOENT : fcntl(fd, F_SETLK, &lock) == 0)
        return true;
    if (fd >= 0 && (errno == EAGAIN || errno == EACCES))
        fprintf(stderr, "sierradb: a node runs on %s: stop it, or leave out --offline\n", dir);
    else
        fprintf(stderr, "sierradb: %s: lock: %s\n", path, strerror(errno));
    if (fd >= 0)
        close(fd);
    return false;
}

/* Finds an intact header that agrees with `meta`, or any if that is NULL. */
static bool find_header(const char *dir, const struct meta *meta, struct segment_header *ret_header)
{
    char path[4096];
    snprintf(path, sizeof path, "%s/buckets", dir);
    FTS *walk = fts_open((char *[]){path, NULL}, FTS_LOGICAL | FTS_NOCHDIR, NULL);
    bool found = false;
    for (const FTSENT *entry; walk != NULL && !found && (entry = fts_read(walk)) != NULL;)
        found = strcmp(entry->fts_name, "data.evts") == 0 &&
                read_header(entry->fts_path, ret_header) &&
                (meta == NULL || (uuid_equal(&ret_header->cluster_id, &meta->cluster_id) &&
                                  ret_header->node == meta->node_index &&
                                  ret_header->bucket_count == meta->bucket_count &&
                                  ret_header->partition_count == meta->partition_count));
    if (walk != NULL)
        fts_close(walk);
    return found;
}

/* The header's CRC is checked with the salt that the header itself claims. */
static bool read_header(const char *path, struct segment_header *ret_header)
{
    struct segment_header claim;
    char name[48];
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    bool whole = fd >= 0 && pread(fd, &claim, sizeof claim, 0) == sizeof claim;
    if (fd >= 0)
        close(fd);
    if (!whole)
        return false;
    const struct format_salt salt = {
        .cluster_id = claim.cluster_id, .bucket = claim.bucket, .segment = claim.segment};
    wal_data_path(claim.segment, false, name);
    struct disk *disk = disk_read_open_one(name, path);
    whole = wal_header_peek(disk, &salt, ret_header) == ERR_OK &&
            ret_header->bucket_count <= BUCKET_COUNT_MAX;
    disk_read_close(disk);
    return whole;
}

/* Makes up a meta.json. Nothing tells which format the logs have, which buckets had one, or
 * whether the store was split, so it assumes the newest format, all buckets, and a split. */
static struct meta *meta_of(const char *dir, const struct segment_header *header)
{
    char id[UUID_TEXT_LEN];
    struct meta *meta = malloc(sizeof *meta);
    ASSERT(meta != NULL);
    uuid_format(&header->cluster_id, id);
    *meta = (struct meta){
        .dir = dir,
        .json = json_pack("{s:i, s:s%, s:{s:i}, s:{s:i}, s:{s:i, s:i}, s:{s:i}, s:[]}", "format",
                          DATA_FORMAT, "cluster_id", id, sizeof id, "bucket", "count",
                          (int)header->bucket_count, "partition", "count",
                          (int)header->partition_count, "node", "count", 1, "index",
                          (int)header->node, "replication", "factor", 1, "logs"),
        .cluster_id = header->cluster_id,
        .bucket_count = header->bucket_count,
        .partition_count = header->partition_count,
        .node_count = 1,
        .node_index = header->node,
        .replication_factor = 1,
    };
    ASSERT(meta->json != NULL);
    meta_allow_lower_count(meta);
    for (uint32_t bucket = 0; bucket < meta->bucket_count; bucket++)
        meta_add_log(meta, bucket);
    return meta;
}
