/* The product's hashes of names. This file must define nothing else, because tests replace it as a
 * whole. Link-time optimisation takes its functions into netd's and bucketd's hot paths. */
#include "common/name_hash.h"

/* xxhash would take this from <assert.h>, which is common/assert.h in this directory. */
#define XXH_STATIC_ASSERT(condition) _Static_assert(condition, #condition)
#include "common/xxhash_inline.h"

const uint64_t name_hash_prime = 0x100000001b3U;

uint64_t name_hash(uint64_t seed, struct span name)
{
    return XXH3_64bits_withSeed(name.ptr, name.len, seed);
}

uint64_t name_hash_id(uint64_t seed, const struct uuid *id)
{
    return XXH3_64bits_withSeed(id->bytes, sizeof id->bytes, seed);
}
