/* Maps the shared memory of a read cache (proto/shelf.h), whose descriptor a process inherits from
 * the supervisor (supervisor/node/shelves.h). */
#pragma once

#include "proto/child.h"
#include "proto/shelf.h"

/* Maps `fd`, and closes it. Returns false if it can't be mapped, or if its size doesn't fit a shelf
 * of this configuration. */
[[nodiscard]] bool shelf_map(struct shelf *shelf, int fd, bool writable,
                             const struct config *config);
/* Returns up to 1 MiB of the writer's unused memory to the system. False if there was none. */
bool shelf_return_memory(struct shelf *shelf);
