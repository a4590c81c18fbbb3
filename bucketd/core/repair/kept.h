/* The prepares of two-phase commits whose content a pass of compaction must keep, because no
 * committed ENTRY_SETTLED had ended them when their segments were sealed. Compaction empties all
 * other prepares, since they hold copies of events that may be erased. The struct is a read-only
 * view, so jobs may use it. */
#pragma once

#include "common/buf.h"
#include "common/uuid.h"

struct kept_prepare {
    uint64_t idx;
    struct uuid transaction_id;
};

/* A zeroed one keeps no prepare. */
struct kept {
    const struct kept_prepare *list; /* ascending by idx */
    size_t count;
    bool all; /* Keep every prepare, because nobody knows which are open. */
};

static inline bool kept_has_idx(const struct kept *kept, uint64_t idx)
{
    size_t from = 0;
    for (size_t to = kept->count; from < to;) {
        const size_t middle = from + (to - from) / 2;
        if (kept->list[middle].idx < idx)
            from = middle + 1;
        else
            to = middle;
    }
    return kept->all || (from < kept->count && kept->list[from].idx == idx);
}

/* Looks a prepare up by its transaction. In a damaged file, an entry's idx may be unknown. */
static inline bool kept_has_id(const struct kept *kept, const struct uuid *transaction_id)
{
    for (size_t i = 0; i < kept->count; i++) {
        if (uuid_equal(&kept->list[i].transaction_id, transaction_id))
            return true;
    }
    return kept->all;
}
