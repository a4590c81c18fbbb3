/* Looks an event up in a segment's index, and in a summary, in every way that a reader can. */
#include "supervisor/files/verify_index.h"

#include "bucketd/core/index/terms.h"
#include "bucketd/readonly/disk_read.h"

static struct event_terms terms_of(const struct term_space *space, const struct event_view *event)
{
    return event_terms_begin(space, &(struct index_event){.partition_key = event->partition_key,
                                                          .stream = event->stream,
                                                          .name = event->name,
                                                          .event_tags = event->tags});
}

static bool finds_by_id(struct index *index, const struct event_view *event, uint32_t position)
{
    uint32_t found = 0;
    for (uint32_t skip = 0; index_find_event(index, &event->event_id, skip, &found) == ERR_OK;
         skip++) {
        if (found == position)
            return true;
    }
    return false;
}

static bool finds_by_version(struct index *index, const struct event_view *event, uint32_t position)
{
    struct index_stream stream;
    uint32_t found = 0;
    if (index_find_stream(index, event->partition, event->stream, &stream) != ERR_OK)
        return false;
    const uint64_t i = event->version - stream.first_version;
    return i < stream.count &&
           index_stream_position(index, &stream, (uint32_t)i, &found) == ERR_OK &&
           found == position;
}

static bool finds_by_sequence(struct index *index, const struct event_view *event,
                              uint32_t position)
{
    struct index_partition partition;
    uint32_t found = 0;
    if (index_find_partition(index, event->partition, &partition) != ERR_OK)
        return false;
    const uint64_t i = event->sequence - partition.first_seq;
    return i < partition.count &&
           index_partition_position(index, &partition, (uint32_t)i, &found) == ERR_OK &&
           found == position;
}

const char *verify_index_misses(struct index *index, const struct format_salt *salt,
                                const struct event_view *event, uint32_t position)
{
    if (!finds_by_sequence(index, event, position))
        return "partition";
    if (!finds_by_version(index, event, position))
        return "stream";
    if (!finds_by_id(index, event, position))
        return "event id";
    const struct term_space space = term_space_of(salt);
    struct event_terms terms = terms_of(&space, event);
    for (uint64_t term; event_terms_next(&terms, &term);) {
        if (!index_term_has(index, term, position))
            return "tags";
    }
    return NULL;
}

bool verify_summary_knows(struct index_summary *summary, const struct format_salt *salt,
                          const struct event_view *event)
{
    const struct term_space space = term_space_of(salt);
    struct event_terms terms = terms_of(&space, event);
    for (uint64_t term; event_terms_next(&terms, &term);) {
        if (index_summary_find_term(summary, term) != ERR_OK)
            return false;
    }
    return index_summary_find_event(summary, &event->event_id) == ERR_OK &&
           index_summary_find_stream(summary, event->partition, event->stream) == ERR_OK;
}

static void ignore_line(void *, const struct index_line *)
{
}

enum err verify_summary_pages(struct disk *disk, uint64_t first, uint64_t disk_id)
{
    char path[INDEX_SUMMARY_PATH];
    struct file *file = NULL;
    struct buf bytes;
    index_summary_path(first, disk_id, path);
    enum err err = disk->ops->open(disk, path, OPEN_READ, &file);
    if (err != ERR_OK)
        return err;
    err = disk_read_whole(disk, file, &bytes);
    disk->ops->close(disk, file);
    if (err != ERR_OK)
        return err;
    err = index_walk(buf_span(&bytes), ignore_line, NULL);
    buf_release(&bytes);
    return err;
}
