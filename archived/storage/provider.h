/* Gets a role's temporary credentials from the provider that the operator has named. */
#pragma once

#include "archived/storage/storage.h"

/* Sets *ret_lasts_ms to the credentials' remaining lifetime. If it returns false, storage->error
 * says why, without any secret, and *credentials is undefined. */
bool provider_fetch(struct storage *storage, struct credentials *credentials,
                    uint64_t *ret_lasts_ms);
