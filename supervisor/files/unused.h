/* Clears a data directory in which nothing was ever stored, so that its node can start as an empty
 * one or take a restored store. The package starts a single node when it is installed, so every new
 * machine has such a directory. A log that can't be read counts as used. */
#pragma once

#include "common/config.h"

/* Checks whether a start with these settings clears the directory, and changes nothing. Returns
 * ERR_OK if it does, and ERR_NOTFOUND if not. ERR_CONFIG: the settings are a cluster's, but a
 * single node's log has data or can't be read; *error says what the operator can do. */
enum err unused_check(const struct config *config, struct buf *error);
/* Removes the logs and meta.json of a directory that the caller has locked. Returns ERR_EXISTS
 * instead if an event was ever stored in them. */
enum err unused_clear_eventless(const char *dir, struct buf *error);
/* Locks and clears the directory, if unused_check allows that. The next call finishes an
 * interrupted one. Returns ERR_OK also if there is nothing to clear. */
enum err unused_clear(const struct config *config, struct buf *error);
