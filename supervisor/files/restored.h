/* DIR/.restored, at a start: the data that `sierradb archive restore` has made for this node, or
 * only a meta.json, with which a node follows a restored one. It takes the place of the node's own
 * data, if that never had an event. */
#pragma once

#include "common/config.h"

/* Under the directory's lock; an interrupted run is finished by the next. ERR_OK also where there
 * is nothing to take, and where the node has events: then the restored data is removed. */
enum err restored_take(const struct config *config, struct buf *error) MUST_CHECK;
/* Removes what an interrupted `archive restore` has left, which erasures wouldn't reach. False: one
 * is at work. */
bool restored_remove_incoming(const char *dir);
