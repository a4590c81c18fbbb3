/* Keeps the credentials of all threads current, whether a role, a file or variables give them. */
#pragma once

#include "archived/storage/storage.h"

/* Copies the credentials for the next request, and renews them first if that is due. The old ones
 * stay in use while renewals fail. Returns ERR_AGAIN if there have never been any. */
enum err renewal_take(struct storage *storage, struct credentials *ret_credentials);
/* Call it when the storage has refused *credentials. Returns true if they are replaced by others,
 * so that the request is worth repeating at once. Otherwise storage->error says why the renewal
 * failed, if it did. */
bool renewal_replace(struct storage *storage, struct credentials *credentials);
