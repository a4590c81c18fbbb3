/* The data directory that `sierradb restore` makes. It grows in `part`, which is DIR/restoring;
 * meta.json, without which no node starts there, gets its place last. False: a message went to
 * stderr. */
#pragma once

#include "common/config.h"

/* Below `part`: the backup that is made of an archive. It outlasts a failure or a kill. */
#define TARGET_DOWNLOAD_DIR "unpacked"

/* It must be that of a single node. */
bool target_check_config(const struct config *config);
/* Only an empty one, or what an interrupted restore has left of one. Of that, only the download
 * stays. It is locked until the process ends. */
bool target_take(const char *dir, const char *part);
/* Removes all from `part` but the download. */
bool target_clear(const char *part);
/* What then remains of `part` is for the caller to remove. A node's start does so, too. */
bool target_publish(const char *dir, const char *part);
