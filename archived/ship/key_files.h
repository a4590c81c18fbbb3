/* Notices when the key files no longer open the archive. A node keeps the keys that it has read at
 * its start, so uploads go on, but a restore or the next start would lack a key. */
#pragma once

#include "archived/ship/workers.h"
#include "archived/storage/storage.h"

/* Returns why the key without its file's comments wouldn't restore everything, and what to do; or
 * "". */
const char *key_files_advise(const struct access *access, struct workers *workers);
/* Sets `problem` to what is wrong with the files, or to "". `access` must have loaded its keys. */
void key_files_check(struct access *access, struct workers *workers,
                     char problem[static STORAGE_ERROR_SIZE]);
