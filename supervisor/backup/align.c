/* The buckets are asked for their points at slightly different times, so the first points may
 * include an effect without its cause. Three steps mend that:
 *
 * 1. EPOSITION gives a position at or above every event that those points cover. No bucket stores
 *    an event at or below it afterwards.
 * 2. The buckets are asked for second points, which cover all events up to that position.
 * 3. Each log is searched between its two points, and its point moves to the last transaction that
 *    begins at or below the position.
 *
 * If any step fails, the backup still succeeds with valid points, and reports that it is no cut. */
#include "supervisor/backup/align.h"

#include <inttypes.h>
#include <stdio.h>

#include "bucketd/core/log/segment.h"
#include "bucketd/readonly/cut_point.h"
#include "bucketd/readonly/disk_read.h"
#include "common/layout.h"
#include "supervisor/operator/connection.h"

#define POSITION_MS_MAX 5000u
/* A search is tried this often, because the bucket may seal the segment while it is read, and
 * compaction may then replace it. */
#define SEARCHES_MAX 3u

static bool are_committed(const struct points *points);
static const char *ask_position(const struct options *options, uint64_t *ret_position);
static const char *read_position(struct resp_client *client, uint64_t *ret_position);
static bool are_of_same_buckets(const struct points *one, const struct points *other);
static enum err move_point(struct cut_point_search search, const struct point *second,
                           struct point *point);

void align_ask(const struct options *options, const struct config *config,
               const struct points *first, struct alignment *ret_alignment)
{
    struct alignment alignment = {.why_not = "a replica isn't known to be in sync"};
    uint64_t position = 0;
    if (are_committed(first))
        alignment.why_not = ask_position(options, &position);
    if (position != 0 && points_ask(config, &alignment.second) &&
        are_committed(&alignment.second) && are_of_same_buckets(first, &alignment.second)) {
        alignment.position = position;
    } else if (position != 0) {
        alignment.why_not = "a replica didn't reach the position";
        fprintf(stderr, "sierradb: warning: not all replicas here reached position %" PRIu64 "\n",
                position);
    }
    *ret_alignment = alignment;
}

void align_points(struct alignment *alignment, const char *dir, const struct wal_config *wal,
                  struct points *first)
{
    for (size_t i = 0; i < first->count && alignment->position != 0; i++) {
        struct wal_config config = *wal;
        config.bucket = first->list[i].bucket;
        const struct layout_path path = layout_bucket(dir, config.bucket);
        const struct cut_point_search search = {
            .disk = disk_read_open(path.text), .wal = &config, .position = alignment->position};
        enum err err = ERR_AGAIN;
        for (unsigned searches = 0; searches < SEARCHES_MAX && err != ERR_OK; searches++)
            err = move_point(search, &alignment->second.list[i], &first->list[i]);
        disk_read_close(search.disk);
        if (err == ERR_OK)
            continue;
        fprintf(stderr, "sierradb: warning: %s: position %" PRIu64 " wasn't found: %s\n", path.text,
                alignment->position, err_text(err));
        alignment->position = 0;
        alignment->why_not = "a log couldn't be searched";
    }
}

void align_release(struct alignment *alignment)
{
    points_release(&alignment->second);
}

static bool are_committed(const struct points *points)
{
    for (size_t i = 0; i < points->count; i++) {
        if (points->list[i].kind != POINT_COMMITTED)
            return false;
    }
    return true;
}

/* Step 1. Returns why there is no position, or NULL. */
static const char *ask_position(const struct options *options, uint64_t *ret_position)
{
    struct connection connection;
    if (!connection_open(options, &connection))
        return "the node takes no connection";
    const char *why_not = read_position(&connection.client, ret_position);
    connection_close(&connection);
    return why_not;
}

static const char *read_position(struct resp_client *client, uint64_t *ret_position)
{
    struct buf command = {0};
    struct span reply;
    struct resp_item item;
    resp_command_head(&command, 1);
    resp_command_add(&command, span_str("EPOSITION"));
    resp_client_limit(client, POSITION_MS_MAX);
    bool answered = resp_client_send(client, buf_span(&command)) &&
                    resp_client_read(client, &reply) == ERR_OK &&
                    resp_item_next(&reply, &item) == ERR_OK;
    buf_release(&command);
    if (answered && item.type == '$') {
        *ret_position = resp_text_number(item.text);
        return NULL;
    }
    const struct span said = answered ? item.text : span_str("no reply in time");
    fprintf(stderr, "sierradb: warning: EPOSITION: %.*s\n", (int)said.len, (const char *)said.ptr);
    return "EPOSITION failed";
}

/* A replica may have moved to or from this node between the two questions. */
static bool are_of_same_buckets(const struct points *one, const struct points *other)
{
    for (size_t i = 0; i < one->count && i < other->count; i++) {
        if (one->list[i].bucket != other->list[i].bucket)
            return false;
    }
    return one->count == other->count;
}

/* Step 3. The second point's hash chain proves that the entries before it are the committed
 * ones. */
static enum err move_point(struct cut_point_search search, const struct point *second,
                           struct point *point)
{
    if (second->idx <= point->idx)
        return ERR_OK;
    const struct format_salt salt = wal_salt(search.wal, 0);
    struct newest_record newest;
    struct cut_point cut;
    enum err err = wal_newest_read(search.disk, &salt, &newest);
    if (err != ERR_OK)
        return err;
    search.segment = newest.segment;
    search.after_idx = point->idx;
    search.last_idx = second->idx;
    err = cut_point_find(&search, &cut);
    if (err == ERR_OK && cut.last_chain != second->chain)
        err = ERR_CORRUPT;
    if (err == ERR_OK && cut.last.idx != 0) {
        point->idx = cut.last.idx;
        point->chain = cut.last.chain;
    }
    return err;
}
