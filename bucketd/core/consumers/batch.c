/* The decisions about consumer groups that are made in one go share a GROUP entry. Most have fewer
 * bytes than an entry's head and what they needn't repeat.
 *
 * Room for the entry is found before its first decision counts. Nothing else may enter the log
 * until it is written. */
#include "bucketd/core/consumers/consumers.h"

#include "common/assert.h"

/* Further decisions may add so much to the first one. */
#define FURTHER_BYTES_MAX 256U
/* Behind others, changes may have to say what is 0 at an entry's beginning. */
#define RESTATED_BYTES_MAX 20U

enum err group_batch_add(struct consumers *consumers, struct span changes)
{
    struct events *events = consumers->events;
    struct changes *batch = &consumers->batch;
    if (batch->bytes.len + changes.len + RESTATED_BYTES_MAX > consumers->batch_room)
        group_batch_write(consumers);
    if (batch->bytes.len == 0) {
        uint64_t room = changes.len + FURTHER_BYTES_MAX;
        enum err err =
            events_may_write(events) ? events_find_room(events, WAL_GROUP_BOUND + room) : ERR_AGAIN;
        if (err != ERR_OK)
            return err;
        consumers->batch_room = room;
    }
    for (struct change_reader reader = changes_read(changes); changes_next(&reader);)
        changes_add(batch, &reader.change);
    ASSERT(batch->bytes.len <= consumers->batch_room);
    events->answers.entry_follows = true;
    return ERR_OK;
}

void group_batch_write(struct consumers *consumers)
{
    struct events *events = consumers->events;
    struct changes *batch = &consumers->batch;
    if (batch->bytes.len == 0)
        return;
    (void)wal_append_group(events->wal, buf_span(&batch->bytes));
    derived_on_written(events->derived);
    changes_clear(batch);
    events->answers.entry_follows = false;
}
