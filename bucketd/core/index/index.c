/* One segment's index: which of the two forms answers (index.h). */
#include "bucketd/core/index/index.h"

#include <stdlib.h>

#include "bucketd/core/index/file.h"
#include "bucketd/core/index/term_table.h"
#include "common/assert.h"

static enum err outcome(struct index *index, enum index_kind kind, enum err err)
{
    return index_file_outcome(index->files->file[kind], err);
}

struct index *index_new(uint64_t hash_seed, const struct format_salt *salt)
{
    struct index *index = calloc(1, sizeof *index);
    ASSERT(index != NULL);
    index->memory = index_memory_new(hash_seed, index_file_seed(salt));
    index->terms = term_table_new(hash_seed);
    index->term_space = term_space_of(salt);
    return index;
}

void index_free(struct index *index)
{
    if (index == NULL)
        return;
    if (index->memory != NULL) {
        index_memory_free(index->memory);
        term_table_free(index->terms);
    }
    if (index->files != NULL)
        index_files_free(index->files);
    free(index);
}

void index_add(struct index *index, const struct index_event *event)
{
    ASSERT(index->memory != NULL);
    index_memory_add(index->memory, event);
    if (event->event_tags.len == 0)
        return;
    struct event_terms terms = event_terms_begin(&index->term_space, event);
    for (uint64_t term; event_terms_next(&terms, &term);)
        term_table_add(index->terms, term, event->position);
}

void index_trim(struct index *index, uint32_t partition, const struct deletion *deletion)
{
    ASSERT(index->memory != NULL);
    index_memory_trim(index->memory, partition, deletion);
}

void index_pop(struct index *index)
{
    ASSERT(index->memory != NULL);
    index_memory_pop(index->memory);
}

void index_end_cut(struct index *index)
{
    ASSERT(index->memory != NULL);
    const uint32_t events = index_memory_events(index->memory);
    uint32_t last = 0;
    if (events > 0)
        index_memory_event(index->memory, events - 1, &last);
    term_table_cut(index->terms, events > 0 ? last + 1 : 0);
}

uint32_t index_event_count(const struct index *index)
{
    return index->memory != NULL ? index_memory_events(index->memory)
                                 : index_files_events(index->files);
}

uint32_t index_begun(const struct index *index)
{
    return index->memory != NULL ? index_memory_begun(index->memory)
                                 : index->files->file[INDEX_STREAMS]->header.begun;
}

void index_list_begun(const struct index *index, uint64_t below, struct begun_list *list)
{
    ASSERT(index->memory != NULL);
    index_memory_list_begun(index->memory, below, list);
}

size_t index_memory(const struct index *index)
{
    if (index->files != NULL)
        return sizeof *index + index_files_memory(index->files);
    return sizeof *index + index_memory_bytes(index->memory) + term_table_bytes(index->terms);
}

bool index_in_files(const struct index *index)
{
    return index->files != NULL;
}

bool index_has_partitions_open(const struct index *index)
{
    return index->files == NULL || index->files->file[INDEX_PARTITIONS] != NULL;
}

enum err index_check_all(struct index *index)
{
    return index->files != NULL ? index_files_check(index->files) : ERR_OK;
}

enum err index_find_event(struct index *index, const struct uuid *event_id, uint32_t skip,
                          uint32_t *ret_position)
{
    if (index->memory != NULL)
        return index_memory_find_event(index->memory, event_id, skip, ret_position);
    const enum err err = index_files_need(index->files, INDEX_EVENTS);
    if (err != ERR_OK)
        return err;
    return outcome(index, INDEX_EVENTS,
                   index_files_find_event(index->files, event_id, skip, ret_position));
}

enum err index_find_stream(struct index *index, uint32_t partition, struct span stream,
                           struct index_stream *ret_stream)
{
    if (index->memory != NULL)
        return index_memory_find_stream(index->memory, partition, stream, ret_stream);
    const enum err err = index_files_need(index->files, INDEX_STREAMS);
    if (err != ERR_OK)
        return err;
    return outcome(index, INDEX_STREAMS,
                   index_files_find_stream(index->files, partition, stream, ret_stream));
}

enum err index_find_partition(struct index *index, uint32_t partition,
                              struct index_partition *ret_partition)
{
    if (index->memory != NULL)
        return index_memory_find_partition(index->memory, partition, ret_partition);
    const enum err err = index_files_need(index->files, INDEX_PARTITIONS);
    if (err != ERR_OK)
        return err;
    return outcome(index, INDEX_PARTITIONS,
                   index_files_find_partition(index->files, partition, ret_partition));
}

enum err index_stream_position(struct index *index, const struct index_stream *stream, uint32_t i,
                               uint32_t *ret_position)
{
    if (index->memory != NULL) {
        *ret_position = index_memory_stream_position(index->memory, stream->slot, i);
        return ERR_OK;
    }
    const enum err err = index_files_need(index->files, INDEX_STREAMS);
    if (err != ERR_OK)
        return err;
    return outcome(index, INDEX_STREAMS,
                   index_files_stream_position(index->files, stream, i, ret_position));
}

enum err index_partition_position(struct index *index, const struct index_partition *partition,
                                  uint32_t i, uint32_t *ret_position)
{
    if (index->memory != NULL) {
        *ret_position = index_memory_partition_position(index->memory, partition->slot, i);
        return ERR_OK;
    }
    const enum err err = index_files_need(index->files, INDEX_PARTITIONS);
    if (err != ERR_OK)
        return err;
    return outcome(index, INDEX_PARTITIONS,
                   index_files_partition_position(index->files, partition, i, ret_position));
}

enum err index_next_stream(struct index *index, struct stream_cursor *cursor)
{
    struct span name;
    if (cursor->in_files != index_in_files(index))
        cursor->at = 0;
    cursor->in_files = index_in_files(index);
    if (cursor->in_files) {
        enum err err = index_files_need(index->files, INDEX_STREAMS);
        if (err == ERR_OK)
            err =
                outcome(index, INDEX_STREAMS, index_files_next_stream(index->files, cursor, &name));
        if (err != ERR_OK)
            return err;
    } else {
        struct index_memory_stream found = {0};
        if (cursor->at > 0)
            found = index_memory_stream(index->memory, cursor->at - 1);
        if (!index_memory_next_stream(index->memory, &found))
            return ERR_NOTFOUND;
        name = found.name;
        cursor->at = found.slot + 1;
        cursor->partition = found.partition;
        cursor->stream = (struct index_stream){
            found.partition_key, found.first_version, found.count, found.slot, found.first, {0}};
    }
    cursor->name_len = (uint8_t)name.len;
    memcpy(cursor->name, name.ptr, name.len);
    return ERR_OK;
}
