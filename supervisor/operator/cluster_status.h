/* The tables of `sierradb cluster status`, from the node's answer. */
#pragma once

#include <jansson.h>

#include "common/buf.h"

/* status: may have the `processes` of the node's own status, for notes. columns: of the terminal;
 * 0: no bound. */
void cluster_status_print(const json_t *status, unsigned columns, struct buf *out);
/* Only its line "moving: 3 copies, …"; nothing where nothing moves. */
void cluster_status_print_moving(const json_t *status, struct buf *out);
