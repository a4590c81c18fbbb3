/* Finds out which events lie in the corrupt stretches of a segment. An index leads from events to
 * positions, so the way back takes one walk over all of it:
 * 1. The partitions' lists give the position and the sequence of each event in a stretch.
 * 2. The streams' lists give those events their stream and version.
 * 3. The terms' lists give them their terms.
 *
 * The index has only hashes of ids. An id is therefore taken from the damaged bytes, and accepted
 * if the index leads from it to the same position. One wrong byte in an id is corrected by trying
 * all. */
#include "bucketd/core/repair/unreadable.h"

#include <stdlib.h>

#include "bucketd/core/index/terms.h"
#include "bucketd/core/log/event.h"
#include "common/partition_map.h"

/* The range of offsets at which an event's id begins (log/event.h). The length before the id takes
 * one to five bytes. */
#define ID_AT_MIN (RECORD_CRC_BYTES + 1U + 3U)
#define ID_AT_MAX (ID_AT_MIN + 4U)
/* The first HEAD_BYTES of any event contain its id, and none of its content. */
#define HEAD_BYTES (ID_AT_MAX + sizeof(struct uuid))

struct stretch {
    uint64_t from, to;
};

struct lost_event {
    uint32_t position, partition;
    uint64_t sequence, version;
    struct uuid partition_key;
    size_t name_at, name_len;
    size_t terms_at, term_count;
};

struct lost_term {
    uint32_t position;
    uint64_t term;
};

static enum err add_partition(struct unreadable *unreadable, struct index *index,
                              uint32_t partition, uint64_t *count);
static enum err name_stream(struct unreadable *unreadable, struct index *index,
                            const struct stream_cursor *cursor, size_t *named);
static enum err find_terms(struct unreadable *unreadable, struct index *index);
static enum err add_term(struct unreadable *unreadable, struct index *index, uint32_t number);
static size_t first_from(const struct unreadable *unreadable, uint64_t position);
static bool find_id(struct index *old, struct span bytes, uint32_t position, struct uuid *ret_id);

static size_t event_count(const struct unreadable *unreadable)
{
    return BUF_COUNT(struct lost_event, &unreadable->events);
}

static struct lost_event *event_at(const struct unreadable *unreadable, size_t i)
{
    return &BUF_ITEMS(struct lost_event, &unreadable->events)[i];
}

static struct span name_of(const struct unreadable *unreadable, const struct lost_event *event)
{
    return span_of(unreadable->names.ptr + event->name_at, event->name_len);
}

static void blank(uint8_t *event, size_t len)
{
    if (len > HEAD_BYTES)
        memset(event + HEAD_BYTES, 0, len - HEAD_BYTES);
}

static int by_position(const void *a, const void *b)
{
    const struct lost_event *left = a, *right = b;
    return (left->position > right->position) - (left->position < right->position);
}

static int by_position_and_term(const void *a, const void *b)
{
    const struct lost_term *left = a, *right = b;
    if (left->position != right->position)
        return left->position > right->position ? 1 : -1;
    return (left->term > right->term) - (left->term < right->term);
}

static int against_stretch(const void *key, const void *item)
{
    const uint32_t position = *(const uint32_t *)key;
    const struct stretch *stretch = item;
    return (position >= stretch->to) - (position < stretch->from);
}

void unreadable_release(struct unreadable *unreadable)
{
    buf_release(&unreadable->stretches);
    buf_release(&unreadable->events);
    buf_release(&unreadable->terms);
    buf_release(&unreadable->names);
}

void unreadable_add(struct unreadable *unreadable, uint64_t from, uint64_t to)
{
    BUF_PUSH(struct stretch, &unreadable->stretches, ((struct stretch){from, to}));
}

enum err unreadable_name(struct unreadable *unreadable, struct index *index,
                         const struct wal_config *config, uint64_t whole)
{
    struct stream_cursor cursor = {0};
    uint64_t count = 0;
    size_t named = 0;
    enum err err = ERR_OK;
    for (uint32_t partition = config->bucket; err == ERR_OK && partition < config->partition_count;
         partition = partition_after(partition, config->bucket_count))
        err = add_partition(unreadable, index, partition, &count);
    if (event_count(unreadable) > 1)
        qsort(unreadable->events.ptr, event_count(unreadable), sizeof(struct lost_event),
              by_position);
    while (err == ERR_OK && (err = index_next_stream(index, &cursor)) == ERR_OK)
        err = name_stream(unreadable, index, &cursor, &named);
    if (err != ERR_NOTFOUND)
        return err;
    if (named != event_count(unreadable) || whole + named != count)
        return ERR_CORRUPT;
    return named > 0 ? find_terms(unreadable, index) : ERR_OK;
}

/* An event reaches to the next one, or to the stretch's end. */
void unreadable_erase(const struct unreadable *unreadable, const struct erasures *plan,
                      struct moved place, uint8_t *bytes)
{
    const size_t end = first_from(unreadable, place.to);
    for (size_t i = first_from(unreadable, place.from); i < end; i++) {
        const struct lost_event *event = event_at(unreadable, i);
        const uint64_t behind = i + 1 < end ? event[1].position : place.to;
        if (erasures_have(plan, event->partition, name_of(unreadable, event), event->version))
            blank(bytes + (event->position - place.from), behind - event->position);
    }
}

enum err unreadable_index(const struct unreadable *unreadable, const struct erasures *plan,
                          struct index *old, struct span bytes, struct moved place,
                          struct index *index)
{
    const size_t end = first_from(unreadable, place.to);
    for (size_t i = first_from(unreadable, place.from); i < end; i++) {
        const struct lost_event *event = event_at(unreadable, i);
        const uint64_t at = event->position - place.from;
        const struct span own =
            at < bytes.len ? span_of(bytes.ptr + at, bytes.len - at) : (struct span){0};
        const uint32_t position = (uint32_t)(place.new_from + at);
        struct uuid id;
        if (!find_id(old, own, event->position, &id))
            return ERR_CORRUPT;
        index_add(index, &(struct index_event){.event_id = id,
                                               .partition = event->partition,
                                               .sequence = event->sequence,
                                               .version = event->version,
                                               .partition_key = event->partition_key,
                                               .stream = name_of(unreadable, event),
                                               .position = position});
        if (erasures_have(plan, event->partition, name_of(unreadable, event), event->version))
            continue;
        for (size_t t = event->terms_at; t < event->terms_at + event->term_count; t++)
            index_add_term(index, BUF_ITEMS(struct lost_term, &unreadable->terms)[t].term,
                           position);
    }
    return ERR_OK;
}

static enum err add_partition(struct unreadable *unreadable, struct index *index,
                              uint32_t partition, uint64_t *count)
{
    struct index_partition found;
    enum err err = index_find_partition(index, partition, &found);
    if (err != ERR_OK)
        return err == ERR_NOTFOUND ? ERR_OK : err;
    *count += found.count;
    for (uint32_t i = 0; err == ERR_OK && i < found.count; i++) {
        struct lost_event event = {.partition = partition, .sequence = found.first_seq + i};
        err = index_partition_position(index, &found, i, &event.position);
        if (err == ERR_OK && bsearch(&event.position, unreadable->stretches.ptr,
                                     BUF_COUNT(struct stretch, &unreadable->stretches),
                                     sizeof(struct stretch), against_stretch) != NULL)
            BUF_PUSH(struct lost_event, &unreadable->events, event);
    }
    return err;
}

static enum err name_stream(struct unreadable *unreadable, struct index *index,
                            const struct stream_cursor *cursor, size_t *named)
{
    for (uint32_t i = 0; i < cursor->stream.count; i++) {
        uint32_t position = 0;
        const enum err err = index_stream_position(index, &cursor->stream, i, &position);
        if (err != ERR_OK)
            return err;
        const size_t at = first_from(unreadable, position);
        if (at == event_count(unreadable) || event_at(unreadable, at)->position != position)
            continue;
        struct lost_event *event = event_at(unreadable, at);
        event->version = cursor->stream.first_version + i;
        event->partition_key = cursor->stream.partition_key;
        event->name_at = unreadable->names.len;
        event->name_len = cursor->name_len;
        buf_append_span(&unreadable->names, stream_cursor_name(cursor));
        ++*named;
    }
    return ERR_OK;
}

static enum err find_terms(struct unreadable *unreadable, struct index *index)
{
    for (uint32_t number = 0; number < index_term_count(index); number++) {
        const enum err err = add_term(unreadable, index, number);
        if (err != ERR_OK)
            return err;
    }
    const size_t count = BUF_COUNT(struct lost_term, &unreadable->terms);
    if (count > 1)
        qsort(unreadable->terms.ptr, count, sizeof(struct lost_term), by_position_and_term);
    for (size_t i = 1; i < event_count(unreadable); i++) {
        const struct lost_event *before = event_at(unreadable, i - 1);
        event_at(unreadable, i)->terms_at = before->terms_at + before->term_count;
    }
    return ERR_OK;
}

/* Intersects the list of the term with this number with the lost events. */
static enum err add_term(struct unreadable *unreadable, struct index *index, uint32_t number)
{
    struct lost_term found;
    struct term_list list;
    enum err err = index_term_at(index, number, &found.term, &list);
    for (size_t i = 0; err == ERR_OK && i < event_count(unreadable);) {
        struct lost_event *event = event_at(unreadable, i);
        err = index_seek_term(index, &list, event->position, false, &found.position);
        if (err == ERR_OK && found.position == event->position) {
            BUF_PUSH(struct lost_term, &unreadable->terms, found);
            event->term_count++;
            i++;
        } else if (err == ERR_OK) {
            i = first_from(unreadable, found.position);
        }
    }
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

/* Returns the index of the first event that begins at `position` or later. */
static size_t first_from(const struct unreadable *unreadable, uint64_t position)
{
    size_t low = 0, high = event_count(unreadable);
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (event_at(unreadable, middle)->position < position)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool leads_to(struct index *index, const struct uuid *id, uint32_t position)
{
    uint32_t found = 0;
    for (uint32_t skip = 0; index_find_event(index, id, skip, &found) == ERR_OK; skip++) {
        if (found == position)
            return true;
    }
    return false;
}

static bool correct_id(struct index *old, struct uuid *id, uint32_t position)
{
    for (size_t i = 0; i < sizeof id->bytes; i++) {
        for (unsigned tries = 0; tries <= UINT8_MAX; tries++, id->bytes[i]++) {
            if (leads_to(old, id, position))
                return true;
        }
    }
    return false;
}

static bool find_id(struct index *old, struct span bytes, uint32_t position, struct uuid *ret_id)
{
    for (size_t at = ID_AT_MIN; at <= ID_AT_MAX && at + sizeof *ret_id <= bytes.len; at++) {
        memcpy(ret_id->bytes, bytes.ptr + at, sizeof *ret_id);
        if (correct_id(old, ret_id, position))
            return true;
    }
    return false;
}
