/* A shelf's memory, as the supervisor hands it down (supervisor/node/shelves.h). */
#pragma once

#include "proto/child.h"
#include "proto/shelf.h"

/* Maps that descriptor, and closes it. False: there is none, or it isn't a shelf of this
 * configuration. *ret_len: of the memory. */
bool shelf_map(struct shelf *shelf, int fd, bool writable, const struct config *config,
               size_t *ret_len) MUST_CHECK;
