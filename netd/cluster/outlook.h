/* A bucket's *outlook*: whether it can elect a leader and repair its replicas by itself, and if
 * not, what the operator must do. These functions read a view whose leaders are worked out, and
 * append the words of a problem. Pure. */
#pragma once

#include "netd/cluster/view.h"

/* Returns how many replicas take themselves for voters. */
uint32_t outlook_count_voters(const struct cluster_view *view, const struct view_bucket *bucket);
/* Returns false if the bucket has a leader and a quorum. Otherwise it appends what follows the
 * words "takes no appends". */
bool outlook_explain_election(const struct cluster_view *view, const struct view_bucket *bucket,
                              struct buf *out);
/* Appends the way out, if the corrupt replica leads and no other one is likely to repair it. */
void outlook_explain_repair(const struct cluster_view *view,
                            const struct rec_report_replica *corrupt, struct buf *out);
