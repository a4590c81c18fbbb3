/* Reads the entries that one sealed segment contributes to a lookup table. A key is an event id or
 * a tag, by the table's kind. Only this module differs between the kinds. */
#pragma once

#include "bucketd/core/env.h"
#include "bucketd/core/tables/format.h"

/* Returns the bits of a key's hash that tables use: all of them, except in tests with narrow
 * hashes. */
uint64_t table_hash_mask(const struct format_salt *salt);

/* Runs in a job. Reads the segment's index files, and fills the empty buffer `entries` with struct
 * table_entry, in ascending order and with `segment` 0. ERR_CORRUPT: a file is missing or
 * corrupt. */
enum err table_load_segment(struct disk *disk, enum table_kind kind, const struct format_salt *salt,
                            struct buf *entries, struct table_segment *ret_segment);
