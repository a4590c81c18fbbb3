/* Describes the simulated users' transactions over several partition keys ("crosses"), for the
 * cluster simulator's oracles. A key lies in the real bucket or in the neighbour, a modelled second
 * bucket. A part is what a transaction writes to one key. What it does with a key of the real
 * bucket is a `struct tx` of the model, which has no events where the key is only watched. */
#pragma once

#include "tests/sim/cluster/model.h"

#define CROSS_KEYS_MAX 4U
#define NEIGHBOUR_KEYS 3U

struct cross_key {
    uint32_t tx; /* NO_TX: the key is the neighbour's; it has one stream, and a part is one event */
    struct uuid key;
    bool writes;
    /* The rest is used only for a key of the neighbour. */
    bool watches;
    uint64_t length; /* the stream length that the watch expects */
    struct uuid event_id;
    uint64_t position;     /* 0: not stored */
    struct uuid stored_by; /* the transaction id that the event was stored with */
};

struct cross {
    uint32_t index, key_count;
    struct cross_key keys[CROSS_KEYS_MAX];
    uint64_t events;
    struct buf acks;
    bool invalid; /* must be refused whatever is stored */
    bool borrows; /* some of its parts are those of earlier transactions: it must be refused */
    bool may_be_repeat;  /* the only part is borrowed, so it may pass as a retry instead */
    bool acked;          /* a user was told that it is stored */
    bool uncertain;      /* a user got no reply, or was told that the outcome is unknown */
    bool old;            /* made before old copies of the disks were put back */
    uint64_t refused_ns; /* when the last call began that got CHANGED, WRONGVER or INVALID */
    bool committed;      /* set from the logs at the end of the run */
    /* The time of the commit, and the real bucket's committed idx then. 0: not known. */
    uint64_t commit_ns, commit_idx;
    struct uuid winner; /* the transaction id that its events have */
};

struct cross *model_add_cross(struct model *model);
void model_release_crosses(struct model *model);

static inline uint32_t model_cross_count(const struct model *model)
{
    return (uint32_t)BUF_COUNT(struct cross *, &model->crosses);
}

static inline struct cross *model_cross(const struct model *model, uint64_t index)
{
    return BUF_ITEMS(struct cross *, &model->crosses)[index];
}

/* Returns NULL if the transaction has no such key. */
struct cross_key *cross_find_key(struct cross *cross, const struct uuid *key);
/* Returns the key whose part is the commit record: the last one with events, when the keys are
 * sorted by bucket and then by value. */
struct cross_key *cross_commit_key(struct cross *cross);

/* Makes a key of the neighbour. */
struct uuid neighbour_key(uint32_t bucket, uint32_t number);
/* Makes an event id that encodes the number of its key and the index of its transaction. */
struct uuid neighbour_event_id(const struct uuid *key, uint32_t cross);
/* Returns the number of the neighbour's key, given that key or the id of one of its events. */
static inline uint32_t neighbour_key_number(const struct uuid *id)
{
    return id->bytes[1];
}

static inline uint32_t neighbour_event_cross(const struct uuid *id)
{
    return load_u32(id->bytes + 12);
}
