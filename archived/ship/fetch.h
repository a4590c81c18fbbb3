/* Downloads an archived object, as a restore would, to find out whether it is intact. */
#pragma once

#include "archived/core/plan.h"
#include "archived/storage/storage.h"

struct fetched {
    enum damage damage;
    uint64_t bytes; /* how many were downloaded */
};

struct scrub_config fetch_budget(const struct config *config);
/* Returns the storage's errors, except those that say what is wrong with this object: they become
 * ret_fetched->damage. */
enum err fetch_object(struct storage *storage, uint64_t generation, uint32_t bucket,
                      const struct object_name *name, struct fetched *ret_fetched);
