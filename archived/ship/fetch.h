/* Reads an object back, as a restore would. */
#pragma once

#include "archived/core/plan.h"
#include "archived/storage/storage.h"

struct fetched {
    enum damage damage;
    uint64_t bytes; /* that arrived */
};

struct scrub_config fetch_budget(const struct config *config);
/* The errors of the storage, unless they say what is wrong with this object. */
enum err fetch_object(struct storage *storage, uint64_t generation, uint32_t bucket,
                      const struct object_name *name, struct fetched *ret_fetched) MUST_CHECK;
