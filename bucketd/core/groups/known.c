/* The known events lie in an array that is sorted by place. In an ordered group, each also gets its
 * tag.
 *
 * Each gap between a scan's events is stored as an item without a record. A lookup can thus tell an
 * event that the scan passed over, because it is deleted or filtered out, from one that hasn't been
 * read yet. */
#include "bucketd/core/groups/known.h"

#include "bucketd/core/groups/tags.h"
#include "common/stream_name.h"

static void add(struct known *known, struct known_event event);
static size_t count_up_to(const struct known *known, struct group_place place);

static uint32_t tag_of_event(const struct known *known, const struct rec_stored_event *event)
{
    if (known->by_stream)
        return tag_of_stream(event->stream);
    const struct uuid partition_key = stream_name_key(&event->partition_key, event->stream);
    return tag_of(&partition_key);
}

void known_add(struct known *known, const struct key *key, struct group_place from,
               const struct msg_events_reply *reply)
{
    struct span list = reply->events;
    struct rec_stored_event record;
    size_t at = known->records.len, end = at + list.len;
    buf_append_span(&known->records, list);
    while (rec_next_stored_event(&list, &record) == ERR_OK) {
        struct known_event event = {.place = {from.partition, record.version},
                                    .len = (uint32_t)(end - list.len - at),
                                    .at = at};
        if (key->kind != KEY_STREAM) {
            event.place.number = record.sequence;
            event.tag = tag_of_event(known, &record);
        }
        add(known, (struct known_event){.place = from, .end = event.place.number});
        from.number = event.end = event.place.number + 1;
        add(known, event);
        at += event.len;
    }
    add(known, (struct known_event){.place = from, .end = reply->next});
}

const struct known_event *known_find(const struct known *known, struct group_place place)
{
    size_t count = count_up_to(known, place);
    if (count == 0)
        return NULL;
    const struct known_event *last = BUF_ITEMS(struct known_event, &known->events) + count - 1;
    return last->place.partition == place.partition && place.number < last->end ? last : NULL;
}

void known_release(struct known *known)
{
    buf_release(&known->events);
    buf_release(&known->records);
    buf_release(&known->ends);
}

static void add(struct known *known, struct known_event event)
{
    if (event.end <= event.place.number)
        return;
    size_t i = count_up_to(known, event.place), behind = known->events.len - i * sizeof event;
    (void)buf_extend(&known->events, sizeof event);
    struct known_event *at = BUF_ITEMS(struct known_event, &known->events) + i;
    memmove(at + 1, at, behind);
    *at = event;
}

/* Returns how many items begin at or before this place. */
static size_t count_up_to(const struct known *known, struct group_place place)
{
    const struct known_event *events = BUF_ITEMS(struct known_event, &known->events);
    size_t low = 0, high = BUF_COUNT(struct known_event, &known->events);
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (place_compare(&events[middle].place, &place) <= 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}
