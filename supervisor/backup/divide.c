/* Opens the children's directories, and lets the division read the parent's log once for all of
 * them. If there are more children than the limit of open files allows, it makes several passes.
 *
 * Partitions never split: each moves as a whole to one child, so events keep their versions and
 * sequences. The new number of buckets must be a power of two, from the old number up to that of
 * the partitions. */
#include "supervisor/backup/divide.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>

#include "bucketd/core/division.h"
#include "bucketd/disk_posix.h"
#include "bucketd/readonly/disk_read.h"
#include "common/config_keys.h"
#include "common/layout.h"
#include "common/partition_map.h"
#include "common/resources.h"

/* One pass writes at most this many children. Each takes two file descriptors, and memory for a
 * batch. */
#define PASS_CHILDREN_MAX 64U
/* The file descriptors that are left for everything else. */
#define OWN_FILES 16U

static bool write_children(const struct divide *divide, uint32_t first, uint32_t count,
                           uint64_t *segments);
static bool run(const struct divide *divide, struct division_child *children, uint32_t count);

bool divide_parse(const char *text, uint64_t *ret_count)
{
    if (text == NULL || config_parse_u64(text, ret_count))
        return true;
    fprintf(stderr, "sierradb: expected a number after --buckets, as 16; got '%s'\n", text);
    return false;
}

bool divide_check(uint64_t count, const struct meta *meta)
{
    uint32_t most = BUCKET_COUNT_MAX;
    while (most > meta->partition_count)
        most /= 2;
    if (count >= meta->bucket_count && count <= most && (count & (count - 1)) == 0)
        return true;
    fprintf(stderr,
            "sierradb: --buckets: expected a power of two from %" PRIu32 " to %" PRIu32
            ", got %" PRIu64 ". The backup has bucket.count %" PRIu32
            " and partition.count %" PRIu32
            ": buckets can't be merged, and partitions can't be split\nNothing was restored.\n",
            meta->bucket_count, most, count, meta->bucket_count, meta->partition_count);
    return false;
}

static uint32_t pass_children(void)
{
    const uint64_t files = max_u64(resources_open_files(), OWN_FILES + 2) - OWN_FILES;
    return (uint32_t)min_u64(files / 2, PASS_CHILDREN_MAX);
}

uint32_t divide_passes(uint32_t count, const struct meta *meta)
{
    return (count / meta->bucket_count + pass_children() - 1) / pass_children();
}

bool divide_bucket(const struct divide *divide, uint64_t *segments)
{
    const uint32_t children = divide->count / divide->wal->bucket_count;
    const uint32_t each = pass_children();
    for (uint32_t first = 0; first < children; first += each) {
        if (!write_children(divide, first, (uint32_t)min_u64(children - first, each), segments))
            return false;
    }
    return true;
}

/* Makes one pass. A bucket's children have the same numbers as its first partitions. */
static bool write_children(const struct divide *divide, uint32_t first, uint32_t count,
                           uint64_t *segments)
{
    const struct wal_config *parent = divide->wal;
    struct division_child children[PASS_CHILDREN_MAX];
    uint32_t opened = 0;
    for (; opened < count; opened++) {
        struct division_child *child = &children[opened];
        *child = (struct division_child){.config = *parent};
        child->config.bucket = partition_at(parent->bucket, first + opened, parent->bucket_count);
        child->config.bucket_count = divide->count;
        const struct layout_path dir = layout_bucket(divide->to, child->config.bucket);
        child->disk = disk_posix_open(dir.text, divide->log);
        if (child->disk == NULL)
            break;
    }
    const bool written = opened == count && run(divide, children, count);
    for (uint32_t i = 0; i < opened; i++) {
        segments[children[i].config.bucket] = children[i].segments;
        disk_posix_close(children[i].disk);
    }
    return written;
}

static bool run(const struct divide *divide, struct division_child *children, uint32_t count)
{
    const struct division_task task = {.disk = disk_read_open(divide->from),
                                       .config = divide->wal,
                                       .segments = divide->segments,
                                       .last_idx = UINT64_MAX,
                                       .children = children,
                                       .child_count = count,
                                       .on_read = progress_told,
                                       .ctx = divide->progress};
    uint64_t segment = 0;
    const enum err err = division_run(&task, &segment);
    disk_read_close(task.disk);
    if (err != ERR_OK)
        fprintf(stderr,
                "sierradb: %s: can't divide segment %" PRIu64 " of bucket %" PRIu32 ": %s\n",
                err == ERR_CORRUPT || err == ERR_INVALID ? divide->from : divide->to, segment,
                divide->wal->bucket,
                err == ERR_INVALID ? "an entry belongs in no single bucket" : err_text(err));
    return err == ERR_OK;
}
