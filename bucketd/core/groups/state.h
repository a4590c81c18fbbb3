/* The consumer groups of a bucket, in memory: how they are changed, saved and found. */
#pragma once

#include "bucketd/core/groups/chains.h"

/* Leaves it without groups. */
void groups_clear(struct groups *groups);
/* False: these aren't changes of this state, and only some of them were made. */
bool groups_apply(struct groups *groups, struct span changes, uint64_t now_ns) MUST_CHECK;
/* The leader's: makes changes that are all CHANGE_NEXT, and aren't in the log. */
void groups_look_on(struct groups *groups, struct span changes);
/* A new leader's: delays end when the clock says so, but none lasts longer than its length. From
 * then on they don't depend on the clock. */
void groups_resume_delays(struct groups *groups, uint64_t now_ns, uint64_t clock_ms);
/* The changes that make this state, as the log has it, from nothing. */
void groups_save(const struct groups *groups, struct changes *out);

static inline size_t groups_count(const struct groups *groups)
{
    return BUF_COUNT(struct group *, &groups->sorted);
}

/* In the order of their labels. */
static inline struct group *groups_at(const struct groups *groups, size_t i)
{
    return BUF_ITEMS(struct group *, &groups->sorted)[i];
}

/* NULL: there is none. */
struct group *groups_find(const struct groups *groups, struct span key, struct span name);
struct group *groups_by_number(const struct groups *groups, uint32_t number);
/* How many groups have this key; *ret_first: where they begin for groups_at. */
size_t groups_of_key(const struct groups *groups, struct span key, size_t *ret_first);
/* The same for all keys that begin with $. */
size_t groups_of_virtual_keys(const struct groups *groups, size_t *ret_first);
uint32_t groups_free_number(const struct groups *groups);
/* The partitions of this bucket that a key shows: from the first one on, every bucket_count-th. */
uint32_t groups_partitions(const struct groups *groups, const struct key *key, uint32_t *ret_first);

/* These return NULL where there is none. */
struct consumer *group_find_consumer(const struct group *group, struct span name);
struct consumer *group_holder(const struct group *group, uint32_t holder);
struct part *group_find_part(const struct group *group, uint32_t partition);
struct pending *group_find_pending(const struct group *group, struct group_place place);
uint32_t group_free_holder(const struct group *group);
/* The filter that lets its events pass, as it travels: its key's and its own. Often it is empty. */
void group_pack_filter(const struct group *group, struct buf *out);
/* It may get events of this stream, judged by the name alone. Only for ordered groups. */
bool group_may_show(const struct group *group, uint32_t partition, struct span stream);

/* The leader's: this consumer asks now. NULL: it is new, and the bucket has too many. */
struct consumer *groups_note_asker(struct groups *groups, struct group *group, struct span name,
                                   uint64_t now_ns);
/* The leader's: forgets a consumer that has only asked. */
void groups_drop_asker(struct groups *groups, struct group *group, struct consumer *consumer);
