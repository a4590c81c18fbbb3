/* Lists the hashes of a sealed segment's event ids, with the events' offsets, from its index file
 * index.eidx. The lookup tables of ids are built from these lists. */
#pragma once

#include "bucketd/core/env.h"
#include "bucketd/core/log/format.h"

/* Calls `each` for every event, ascending by index_hash_event. The file has only the top *ret_bits
 * of a hash, at least 32, and the others are 0. The call reads the whole file, so it belongs in a
 * job. Returns ERR_NOTFOUND if the file is missing, or ERR_CORRUPT, possibly after calls of
 * `each`. */
enum err index_list_ids(struct disk *disk, const struct format_salt *salt,
                        void (*each)(void *ctx, uint64_t hash, uint32_t offset), void *ctx,
                        uint32_t *ret_bits);
