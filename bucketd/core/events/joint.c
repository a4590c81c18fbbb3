/* The decisions about consumer groups that are made in one go share a GROUP entry. Most have fewer
 * bytes than an entry's head and what they needn't repeat.
 *
 * Room for the entry is found before its first decision counts. Nothing else may enter the log
 * until it is written. */
#include "bucketd/core/events/events.h"

#include "common/assert.h"

/* Further decisions may add so much to the first one. */
#define FURTHER_BYTES_MAX 256U
/* Behind others, changes may have to say what is 0 at an entry's beginning. */
#define RESTATED_BYTES_MAX 16U

enum err joint_add(struct events *events, struct span changes)
{
    struct group_requests *groups = &events->groups;
    struct changes *joint = &groups->joint;
    if (joint->bytes.len + changes.len + RESTATED_BYTES_MAX > groups->joint_room)
        joint_write(events);
    if (joint->bytes.len == 0) {
        uint64_t room = changes.len + FURTHER_BYTES_MAX;
        enum err err =
            events_may_write(events) ? events_find_room(events, WAL_GROUP_BOUND + room) : ERR_AGAIN;
        if (err != ERR_OK)
            return err;
        groups->joint_room = room;
    }
    for (struct change_reader reader = changes_read(changes); changes_next(&reader);)
        changes_add(joint, &reader.change);
    ASSERT(joint->bytes.len <= groups->joint_room);
    events->answers.entry_follows = true;
    return ERR_OK;
}

void joint_write(struct events *events)
{
    struct changes *joint = &events->groups.joint;
    if (joint->bytes.len == 0)
        return;
    (void)wal_append_group(events->wal, buf_span(&joint->bytes));
    derived_on_written(events->derived);
    changes_clear(joint);
    events->answers.entry_follows = false;
}
