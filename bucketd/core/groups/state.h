/* The consumer groups of a bucket, in memory: how to change, save and find them. Replicas agree
 * because each applies the same changes from the log. A *holder* is the number by which the log
 * names a consumer. */
#pragma once

#include "bucketd/core/groups/chains.h"

/* Removes all groups, and frees their memory. */
void groups_clear(struct groups *groups);
/* Applies the changes in order. Returns false if one is malformed or doesn't fit the state; those
 * before it stay applied. */
[[nodiscard]] bool groups_apply(struct groups *groups, struct span changes, uint64_t now_ns);
/* Moves cursors on the leader alone. The changes must all be CHANGE_NEXT, and aren't in the log. */
void groups_look_on(struct groups *groups, struct span changes);
/* A new leader calls this to convert delays from the wall clock to the monotonic one. A delay ends
 * when the wall clock says so, but never lasts longer than its length. */
void groups_resume_delays(struct groups *groups, uint64_t now_ns, uint64_t clock_ms);
/* Appends the changes that rebuild the logged state from nothing. */
void groups_save(const struct groups *groups, struct changes *out);

static inline size_t groups_count(const struct groups *groups)
{
    return BUF_COUNT(struct group *, &groups->sorted);
}

/* Returns the i-th group in the order of the labels. */
static inline struct group *groups_at(const struct groups *groups, size_t i)
{
    return BUF_ITEMS(struct group *, &groups->sorted)[i];
}

/* The next two return NULL if there is no such group. */
struct group *groups_find(const struct groups *groups, struct span key, struct span name);
struct group *groups_by_number(const struct groups *groups, uint32_t number);
/* Returns how many groups have this key. *ret_first is the first one's index for groups_at. */
size_t groups_of_key(const struct groups *groups, struct span key, size_t *ret_first);
/* Like groups_of_key, for all keys that begin with $. */
size_t groups_of_virtual_keys(const struct groups *groups, size_t *ret_first);
uint32_t groups_free_number(const struct groups *groups);
/* Returns how many of this bucket's partitions a key shows. They are *ret_first and every
 * bucket_count-th after it. */
uint32_t groups_partitions(const struct groups *groups, const struct key *key, uint32_t *ret_first);

/* The next four return NULL if there is no match. */
struct consumer *group_find_consumer(const struct group *group, struct span name);
struct consumer *group_holder(const struct group *group, uint32_t holder);
struct part *group_find_part(const struct group *group, uint32_t partition);
struct pending *group_find_pending(const struct group *group, struct group_place place);
uint32_t group_free_holder(const struct group *group);
/* Appends the packed filter of the group's events: the key's, then the config's. Both may be
 * empty. */
void group_pack_filter(const struct group *group, struct buf *out);
/* Whether group_pack_filter still gives what it once gave for this group. */
bool group_has_filter(const struct group *group, struct span packed);
/* Whether an ordered group may get events of this stream, judged by the name alone. */
bool group_may_show(const struct group *group, uint32_t partition, struct span stream);

/* Notes on the leader that this consumer asks now, and creates it if needed. Returns NULL if the
 * consumer is new and the bucket has too many. */
struct consumer *groups_note_asker(struct groups *groups, struct group *group, struct span name,
                                   uint64_t now_ns);
/* Frees a consumer that has no holder's number. The log doesn't know such a consumer. */
void groups_drop_asker(struct groups *groups, struct group *group, struct consumer *consumer);
