/* Advice on zones for `sierradb cluster status`: what keeps them from counting, and which zone the
 * cluster wouldn't survive. None of it is a problem, so the state stays as it is. Pure. */
#pragma once

#include "netd/cluster/view.h"

/* Appends report_problem records; call it after view_finish. `wait` says why this node's zone isn't
 * in the list yet, and is empty if it is. */
void zone_notes_pack(const struct cluster_view *view, const struct config *config, struct span wait,
                     struct buf *out);
