/* The data directory of a single node that is now configured as a node of a cluster. The package
 * starts a single node when it is installed, so every new machine has one. If nothing was ever
 * stored in it, it is cleared, and the node starts as on an empty directory. */
#pragma once

#include "common/config.h"

/* Changes nothing. ERR_NOTFOUND: it is no such directory. ERR_OK: it is, and can be cleared.
 * ERR_CONFIG: it has data, or can't be read; *error says what the operator can do. */
enum err unused_check(const struct config *config, struct buf *error) MUST_CHECK;
/* Removes the logs and meta.json of a directory that the caller has locked. Returns ERR_EXISTS
 * instead if an event was ever stored in them. */
enum err unused_clear_eventless(const char *dir, struct buf *error) MUST_CHECK;
/* Clears the directory, under its lock. The next run finishes an interrupted one. Returns ERR_OK
 * also if there is nothing to clear. */
enum err unused_clear(const struct config *config, struct buf *error) MUST_CHECK;
