/* Gets a role's temporary credentials from the provider that the operator has named. */
#pragma once

#include "archived/storage/storage.h"

/* *ret_lasts_ms: how long they are valid from now on. False: storage->error says why, without any
 * secret, and *credentials is undefined. */
bool provider_fetch(struct storage *storage, struct credentials *credentials,
                    uint64_t *ret_lasts_ms);
