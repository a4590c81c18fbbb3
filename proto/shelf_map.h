/* A shelf's memory, as the supervisor hands it down (supervisor/node/shelves.h). */
#pragma once

#include "proto/child.h"
#include "proto/shelf.h"

/* Maps that descriptor, and closes it. False: there is none, or it isn't a shelf of this
 * configuration. */
bool shelf_map(struct shelf *shelf, int fd, bool writable, const struct config *config) MUST_CHECK;
/* The writer gives the system a piece of what is beyond its limit. False: there was none. */
bool shelf_return_memory(struct shelf *shelf);
