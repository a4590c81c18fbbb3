/* Keeps the model's list of transactions over several partition keys, which are called crosses.
 *
 * The model is the cluster simulator's record of what the store must hold. The simulated store has
 * one real bucket (a shard with its own log) and a second, modelled one, the neighbour. The
 * neighbour's keys and event ids are constructed so that an oracle can read the key's number and
 * the transaction's index back from their bytes. */
#include "tests/sim/cluster/model_cross.h"

#include <stdlib.h>

#include "common/assert.h"

struct cross *model_add_cross(struct model *model)
{
    struct cross *cross = calloc(1, sizeof *cross);
    ASSERT(cross != NULL);
    cross->index = model_cross_count(model);
    BUF_PUSH(struct cross *, &model->crosses, cross);
    return cross;
}

void model_release_crosses(struct model *model)
{
    for (uint32_t i = 0; i < model_cross_count(model); i++) {
        buf_release(&model_cross(model, i)->acks);
        free(model_cross(model, i));
    }
    buf_release(&model->crosses);
}

struct cross_key *cross_find_key(struct cross *cross, const struct uuid *key)
{
    for (uint32_t i = 0; i < cross->key_count; i++) {
        if (uuid_equal(&cross->keys[i].key, key))
            return &cross->keys[i];
    }
    return NULL;
}

/* Orders keys by bucket, and then by value. A store with a neighbour has two buckets. */
static bool is_before(const struct uuid *a, const struct uuid *b)
{
    if (uuid_hash(a) % 2 != uuid_hash(b) % 2)
        return uuid_hash(a) % 2 == 0;
    return memcmp(a->bytes, b->bytes, sizeof a->bytes) < 0;
}

/* Returns the last key that the transaction writes. As in the product, its append is the commit
 * record of the two-phase commit. */
struct cross_key *cross_commit_key(struct cross *cross)
{
    struct cross_key *last = NULL;
    for (uint32_t i = 0; i < cross->key_count; i++) {
        if (cross->keys[i].writes && (last == NULL || is_before(&last->key, &cross->keys[i].key)))
            last = &cross->keys[i];
    }
    return last;
}

/* Byte 1 is the key's number. uuid_hash ends with the top two bits of byte 10, so these choose the
 * bucket. Byte 8 has the UUID's variant. */
struct uuid neighbour_key(uint32_t bucket, uint32_t number)
{
    return (struct uuid){
        .bytes = {[1] = (uint8_t)number, [8] = 0x80, [10] = (uint8_t)(bucket << 6)}};
}

/* The id keeps its key's number and hash, and has the transaction's index in its last four
 * bytes. */
struct uuid neighbour_event_id(const struct uuid *key, uint32_t cross)
{
    struct uuid id = *key;
    id.bytes[0] = 1;
    store_u32(id.bytes + 12, cross);
    return id;
}
