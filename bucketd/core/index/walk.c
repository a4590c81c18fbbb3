/* The streams of a whole bucket, by the hashes of their names: those of indexes in memory are
 * listed at once, those of index files in the pool. */
#include "bucketd/core/index/catalog.h"

#include <stdlib.h>

#include "common/assert.h"

static void start(struct stream_walk *walk);
static void work(struct job *job, struct disk *disk);
static void done(struct job *job);
static enum err rebuild(struct segments *segments, uint64_t number);
static bool has_files(const struct segment *segment);

uint64_t segments_streams(const struct segments *segments)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < segments->count; i++) {
        const struct segment *segment = &segments->list[i];
        count += has_files(segment) ? segment->begun : index_begun(segment->index);
    }
    return count;
}

void segments_list_memory(const struct segments *segments, struct lsn end, struct begun_list *list)
{
    for (uint32_t i = 0; i < segments->count; i++) {
        const struct segment *segment = &segments->list[i];
        if (has_files(segment) || segment->number > end.segment)
            continue;
        uint64_t below = segment->number < end.segment ? UINT64_MAX : end.offset;
        index_list_begun(segment->index, below, list);
    }
}

void segments_walk(struct segments *segments, struct stream_walk *walk)
{
    walk->segments = segments;
    walk->running = true;
    start(walk);
}

void segments_walk_release(struct stream_walk *walk)
{
    begun_release(&walk->list);
    free(walk->numbers);
    walk->numbers = NULL;
}

enum err segments_next_stream(struct segments *segments, struct stream_cursor *cursor)
{
    for (;;) {
        uint32_t i;
        struct index *index;
        if (!segments_find_part(segments, cursor->segment, &i) || segments->list[i].damaged)
            return ERR_CORRUPT;
        enum err err = segments_index(segments, i, &index);
        if (err == ERR_OK)
            err = index_next_stream(index, cursor);
        if (err != ERR_CORRUPT || (err = segments_rebuild(segments, i, &i)) != ERR_OK)
            return err;
    }
}

/* What is in memory now may be in files when the job ends: it is listed first. */
static void start(struct stream_walk *walk)
{
    struct segments *segments = walk->segments;
    uint64_t from = walk->list.from;
    uint32_t wanted = walk->list.wanted;
    segments_walk_release(walk);
    begun_init(&walk->list, from, wanted);
    walk->sealed = segments->sealed;
    segments_list_memory(segments, walk->end, &walk->list);
    walk->numbers = malloc(segments->count * sizeof *walk->numbers);
    ASSERT(walk->numbers != NULL);
    walk->left = 0;
    for (uint32_t i = 0; i < segments->count; i++) {
        if (has_files(&segments->list[i]))
            walk->numbers[walk->left++] = segments->list[i].number;
    }
    walk->salt = segments->salt;
    walk->job = (struct job){.work = work, .done = done, .kind = JOB_READ};
    env_start_job(segments->config.env, &walk->job);
}

static void work(struct job *job, struct disk *disk)
{
    struct stream_walk *walk = (struct stream_walk *)job;
    walk->err = ERR_OK;
    for (; walk->left > 0; walk->left--) {
        walk->salt.segment = walk->numbers[walk->left - 1];
        walk->err = begun_read(disk, &walk->salt, &walk->list);
        if (walk->err != ERR_OK)
            return;
    }
    begun_finish(&walk->list);
}

static void done(struct job *job)
{
    struct stream_walk *walk = (struct stream_walk *)job;
    enum err err = walk->err;
    if (err != ERR_OK) {
        err = rebuild(walk->segments, walk->salt.segment);
        if (err == ERR_OK) {
            start(walk);
            return;
        }
    }
    walk->running = false;
    walk->done(walk->ctx, err);
}

/* Its index files are missing or damaged, unless they were replaced while they were read. */
static enum err rebuild(struct segments *segments, uint64_t number)
{
    for (uint32_t i = 0; i < segments->count; i++) {
        if (segments->list[i].number == number && has_files(&segments->list[i]))
            return segments_rebuild(segments, i, &i);
    }
    return ERR_OK;
}

static bool has_files(const struct segment *segment)
{
    return segment->index == NULL || index_in_files(segment->index);
}
