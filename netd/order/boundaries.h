/* Finds where a page in the global order can end without splitting a transaction. The module is
 * pure.
 *
 * The events of a transaction over several keys lie apart, with other events between them, but each
 * tells how many there are in all. A filter or a trim may hide some, so a transaction can stay
 * incomplete for good. */
#pragma once

#include "proto/stored_event.h"

/* One event of the page. */
struct page_row {
    struct uuid transaction_id;
    uint32_t transaction_events;
    uint64_t position;
    size_t offset; /* the event's offset in the reply */
};

/* Returns how many rows to keep: as many as possible up to `wanted`, or else as few as possible.
 * With awaits_rest, an incomplete transaction counts as continuing after the last row, and the
 * result may be 0. */
size_t boundaries_find(const struct page_row *rows, size_t count, size_t wanted, bool awaits_rest);
