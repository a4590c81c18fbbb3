/* Installs a restored store when a node starts. `sierradb archive restore` downloads into
 * DIR/.incoming, and hands the result over as DIR/.restored. A node that follows a restored one
 * gets only a meta.json there. The result replaces the node's own data only if that never had an
 * event. */
#pragma once

#include "common/config.h"

/* Takes the directory's lock, and installs DIR/.restored. The next call finishes an interrupted
 * one. Returns ERR_OK also if there is nothing to install, or if the node has events, in which case
 * the restored data is removed with a warning. */
enum err restored_take(const struct config *config, struct buf *error);
/* Prepares DIR/.incoming for `archive restore`, which resumes what it finds there. A store that was
 * finished but not handed over loses its meta.json, and so counts as unfinished. Returns false if
 * another restore is running.
 *
 * Erasures don't reach that directory. So a start removes it, unless the node waits for a
 * restore. */
bool restored_reopen_incoming(const char *dir);
