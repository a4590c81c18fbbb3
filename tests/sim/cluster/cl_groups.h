/* The consumer groups of a simulated cluster, as its clients and its oracle both know them. */
#pragma once

#include "proto/groups.h"
#include "tests/sim/cluster/model.h"

/* Each group has the name CL_GROUP_NAME. Its key selects the events that it reads, and it begins
 * with the first of them. */
enum cl_group {
    CL_GROUP_OF_ALL,
    CL_GROUP_OF_CATEGORY,  /* the streams long-... */
    CL_GROUP_OF_PARTITION, /* the partition of the model's first stream */
    CL_GROUP_OF_STREAM,    /* the first stream; the only group without order and leases */
    CL_GROUP_OF_TAG,       /* only in seeds with tags */
    CL_GROUPS
};

#define CL_GROUP_NAME "workers"
/* The prefix of a simulated tag, which a number follows. */
#define CL_TAG_HEAD "t:"

static inline uint32_t cl_group_count(const struct model *model)
{
    return model->has_tags ? CL_GROUPS : CL_GROUP_OF_TAG;
}

void cl_group_print_key(const struct model *model, enum cl_group group, struct buf *out);
enum cl_group cl_group_by_key(const struct model *model, struct span key);
/* Tells whether event i of the transaction belongs to the group. */
bool cl_group_shows(const struct model *model, enum cl_group group, const struct tx *tx,
                    uint32_t i);

/* Returns the event's address in the group: its partition, and its version or sequence. */
static inline struct group_place cl_group_place(enum cl_group group,
                                                const struct rec_stored_event *event)
{
    return (struct group_place){(uint32_t)event->partition,
                                group == CL_GROUP_OF_STREAM ? event->version : event->sequence};
}
