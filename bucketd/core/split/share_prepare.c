/* Filters a prepare's keys and acknowledgements for a child. All other fields stay. */
#include "bucketd/core/split/share_prepare.h"

#include "common/partition_map.h"
#include "proto/messages.h"

static bool share_keys(struct span list, const struct wal_config *child, struct buf *out);
static bool share_acks(struct span list, const struct wal_config *child, struct buf *out);

bool share_prepare(const struct prepare *prepare, const struct wal_config *child, struct buf *out)
{
    struct buf keys = {0};
    struct buf acks = {0};
    const bool good =
        share_keys(prepare->keys, child, &keys) && share_acks(prepare->acks, child, &acks);
    struct prepare share = *prepare;
    share.keys = buf_span(&keys);
    share.acks = buf_span(&acks);
    if (good && keys.len + acks.len > 0)
        prepare_write_body(out, &share);
    buf_release(&keys);
    buf_release(&acks);
    return good;
}

static bool share_keys(struct span list, const struct wal_config *child, struct buf *out)
{
    struct rec_prepared_key key;
    enum err err;
    while ((err = rec_next_prepared_key(&list, &key)) == ERR_OK) {
        const uint32_t partition = uuid_hash(&key.partition_key) % child->partition_count;
        if (bucket_of(partition, child->bucket_count) == child->bucket)
            rec_pack_prepared_key(out, &key);
    }
    return err == ERR_NOTFOUND;
}

static bool share_acks(struct span list, const struct wal_config *child, struct buf *out)
{
    struct buf places = {0};
    struct rec_group_acks acks;
    struct rec_group_place place;
    enum err err;
    while ((err = rec_next_group_acks(&list, &acks)) == ERR_OK) {
        places.len = 0;
        while (rec_next_group_place(&acks.places, &place) == ERR_OK) {
            if (bucket_of((uint32_t)place.partition, child->bucket_count) == child->bucket)
                rec_pack_group_place(&places, &place);
        }
        acks.places = buf_span(&places);
        if (places.len > 0)
            rec_pack_group_acks(out, &acks);
    }
    buf_release(&places);
    return err == ERR_NOTFOUND;
}
