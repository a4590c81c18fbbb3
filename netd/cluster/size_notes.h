/* Advice for `sierradb cluster status` on the number of buckets (docs/operate/cluster.md). Pure. */
#pragma once

#include "netd/cluster/view.h"

/* Appends a report_problem record, or nothing. After view_finish. */
void size_notes_pack(const struct cluster_view *view, uint32_t partition_count, struct buf *out);
/* Packs one report_problem record if `cluster rebalance` would make the nodes' shares more even. */
void size_notes_pack_uneven(const struct cluster_view *view, bool balances_leaders,
                            struct buf *out);
