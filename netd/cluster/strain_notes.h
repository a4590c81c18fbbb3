/* What is slow or overloaded, and still serves. None of it is a problem. Pure. */
#pragma once

#include "netd/cluster/view.h"

/* Appends report_problem records. After view_finish. */
void strain_notes_pack(const struct cluster_view *view, struct buf *out);
