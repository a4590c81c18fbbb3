/* The streams that begin in a segment, in the order of the hashes of their names: each stream
 * begins in one segment only, so a walk over all segments meets it once. The hash is the same on
 * all replicas. */
#pragma once

#include "bucketd/core/env.h"
#include "bucketd/core/log/format.h"
#include "common/limits.h"

#define STREAM_HASH_END (1ull << STREAM_HASH_BITS)

struct begun_stream {
    uint32_t hash;
    uint8_t name_len;
    uint8_t name[STREAM_ID_LEN_MAX];
    struct uuid partition_key;
};

/* All streams whose hash is at least `from` and below `until`. Where more than `wanted` are added,
 * `until` becomes lower: what is dropped is the end of the range. */
struct begun_list {
    uint64_t from, until;
    uint32_t wanted;
    struct begun_stream *streams;
    uint32_t count, cap;
};

/* An empty list of what comes from this hash on. */
void begun_init(struct begun_list *list, uint64_t from, uint32_t wanted);
void begun_release(struct begun_list *list);
static inline bool begun_wants(const struct begun_list *list, uint64_t hash)
{
    return hash >= list->from && hash < list->until;
}
/* Adds one that the list wants. */
void begun_add(struct begun_list *list, const struct begun_stream *stream);
/* Sorts the list, drops what was added twice, and cuts it behind the last wanted one and all others
 * of the same hash. */
void begun_finish(struct begun_list *list);

/* The stream of this name. */
struct begun_stream begun_stream(uint32_t hash, const struct uuid *partition_key, struct span name);

/* Adds the streams that begin in a segment with index files. For jobs: it opens the file for
 * itself. Errors as of index_open. */
enum err begun_read(struct disk *disk, const struct format_salt *salt,
                    struct begun_list *list);
