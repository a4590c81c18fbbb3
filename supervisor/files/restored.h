/* DIR/.restored, at a start: the data that `sierradb archive restore` has made for this node, or
 * only a meta.json, with which a node follows a restored one. It takes the place of the node's own
 * data, if that never had an event. */
#pragma once

#include "common/config.h"

/* Under the directory's lock; an interrupted run is finished by the next. ERR_OK also where there
 * is nothing to take, and where the node has events: then the restored data is removed. */
enum err restored_take(const struct config *config, struct buf *error) MUST_CHECK;
/* Prepares DIR/.incoming for `archive restore`, which resumes what it finds there. A store that was
 * finished but not handed over is unfinished again. False: another restore is at work.
 *
 * Erasures don't reach that directory. So a start removes it, unless the node waits for a
 * restore. */
bool restored_reopen_incoming(const char *dir);
