/* Notices when the key files no longer open the archive. A node keeps the keys that it has read at
 * its start, so uploads go on, but a restore or the next start would lack a key. Also decides which
 * reading of a key file with comments encrypts (archived/object/key.h). */
#pragma once

#include "archived/ship/workers.h"
#include "archived/storage/storage.h"

/* Chooses the key that encrypts, from the objects in the storage. Call it if archive.key_file has a
 * misread key, before other threads use the keys. On failure, storage->error says why. */
enum err key_files_choose(struct storage *storage) MUST_CHECK;
/* Returns why a bare copy of the key wouldn't restore everything, and what to do; or "". */
const char *key_files_advise(const struct access *access, struct workers *workers);
/* Sets `problem` to what is wrong with the files, or to "". `access` must have loaded its keys. */
void key_files_check(struct access *access, struct workers *workers,
                     char problem[static STORAGE_ERROR_SIZE]);
