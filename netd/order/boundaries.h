/* Where a page in the global order can end without splitting a transaction. The parts of one over
 * several keys lie apart, with other events between them, but each event tells how many there are.
 * A filter or a trim may hide some, so a transaction can stay incomplete for good. Pure. */
#pragma once

#include "proto/stored_event.h"

/* One event of the page. */
struct page_row {
    struct uuid transaction_id;
    uint32_t transaction_events;
    uint64_t position;
    size_t offset; /* in the reply */
};

/* How many rows to keep: as many as possible up to `wanted`, or else as few as possible. With
 * `awaits_rest`, an incomplete transaction goes on behind the last row, and 0 may be returned. */
size_t boundaries_find(const struct page_row *rows, size_t count, size_t wanted, bool awaits_rest);
