/* Advice for `sierradb cluster status` on the number of buckets (docs/operate/cluster.md). Pure. */
#pragma once

#include "netd/cluster/view.h"

/* Appends a report_problem record, or nothing. After view_finish. */
void size_notes_pack(const struct cluster_view *view, uint32_t partition_count, struct buf *out);
