/* The data directory that `sierradb restore` makes. The data grows in `part`, which is
 * DIR/restoring. meta.json, without which no node starts there, gets its place last. A function
 * that returns false has printed a message to stderr. */
#pragma once

#include "common/config.h"

/* The directory below `part` for the backup that is unpacked from an archive. It survives a failure
 * or a kill. */
#define TARGET_DOWNLOAD_DIR "unpacked"

/* Checks that the configuration is that of a single node. */
bool target_check_config(const struct config *config);
/* Takes a directory that is empty, or has only what an interrupted restore has left. Of that, only
 * the download stays. The directory is locked until the process ends. */
bool target_take(const char *dir, const char *part);
/* Removes everything from `part` but the download. */
bool target_clear(const char *part);
/* Moves the data into place. The caller removes what remains of `part`, and a node's start does so
 * too. */
bool target_publish(const char *dir, const char *part);
