/* Notes on what is slow or overloaded but still serves, and so is no problem. The module is
 * pure. */
#pragma once

#include "netd/cluster/view.h"

/* Appends report_problem records. After view_finish. */
void strain_notes_pack(const struct cluster_view *view, struct buf *out);
/* Returns the longest delay of trims by age in the buckets that another node than `self` leads. */
uint64_t strain_notes_others_delay_s(const struct cluster_view *view, uint32_t self);
