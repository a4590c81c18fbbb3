/* Collects a leader's decisions about consumer groups into one GROUP entry of the log. Most
 * decisions have fewer bytes than an entry's header and the values that they can share, such as the
 * group and the partition. So each change is decoded and added again, which leaves out repeated
 * values. The caller writes the batch when it has made all decisions at hand.
 *
 * The log's disk space for the entry is secured before the first decision takes effect, so the
 * write can't fail. Nothing else may enter the log until the batch is written. Answers wait for
 * that entry. */
#include "bucketd/core/consumers/consumers.h"

#include "common/assert.h"

/* A batch reserves this much room for the decisions after its first. */
#define FURTHER_BYTES_MAX 256U
/* Changes that follow others may have to restate values that are 0 at an entry's beginning. */
#define RESTATED_BYTES_MAX 20U

/* `entry_follows` makes answers wait for the entry that isn't written yet. */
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
