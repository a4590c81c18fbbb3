/* An erasure's receipt, which is also the `entry` of its record in `$deletions`. Pure.
 *
 * A receipt is the erasure's idx in its bucket's log, and EERASED tells the idx up to which all
 * erasures are gone. A division renumbers the log (bucketd/core/division.h), but clients keep their
 * receipts. So a divided log marks its erasures, and `divided_idx` is the last marked one. EERASED
 * tells 0 until that erasure is gone. From then on it adds an offset above all earlier receipts,
 * which confirms them. New receipts have the same offset. */
#pragma once

#include <stdint.h>

/* No log has so many entries. Receipts stay below 2^53, so they are exact in JSON. */
#define RECEIPT_IDX_END UINT64_C(1000000000000)

/* Returns the receipt for a log index. divided_idx is 0 in a log without marks. Each division at
 * least doubles bucket_count, and so raises the offset. */
static inline uint64_t receipt_of(uint64_t idx, uint64_t divided_idx, uint32_t bucket_count)
{
    if (divided_idx == 0)
        return idx;
    return idx < divided_idx ? 0 : idx + ((uint64_t)__builtin_ctz(bucket_count) * RECEIPT_IDX_END);
}

/* The idx of a record of `$deletions` with this `entry`. */
static inline uint64_t receipt_idx(uint64_t entry)
{
    return entry % RECEIPT_IDX_END;
}
