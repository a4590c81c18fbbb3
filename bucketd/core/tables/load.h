/* The entries that one sealed segment gives a table. This is all that differs between the kinds. */
#pragma once

#include "bucketd/core/env.h"
#include "bucketd/core/tables/format.h"

/* The bits of a key's hash that tables use: all of them, except in tests with narrow hashes. */
uint64_t table_hash_mask(const struct format_salt *salt);

/* In a job: reads the segment's index files, and fills the empty `entries` with struct table_entry,
 * in their order and with `segment` 0. ERR_CORRUPT: a file is missing or corrupt. */
enum err table_load_segment(struct disk *disk, enum table_kind kind, const struct format_salt *salt,
                            struct buf *entries, struct table_segment *ret_segment) MUST_CHECK;
