/* A set of names, or of any other strings of bytes, which it copies. Pure. */
#pragma once

#include "common/bytes.h"
#include "common/hash_index.h"

/* A zeroed set is empty, and the struct may be moved. */
struct name_set {
    struct hash_index index; /* The index's seed must be random if clients choose the names. */
    size_t count;
};

bool name_set_has(const struct name_set *set, struct span name);
/* Adds the name unless the set has it. Returns a number that no other member has, and never 0. */
uint64_t name_set_add(struct name_set *set, struct span name);
/* Does nothing if the set doesn't have the name. */
void name_set_remove(struct name_set *set, struct span name);
/* Leaves the set empty, with its seed. */
void name_set_release(struct name_set *set);
