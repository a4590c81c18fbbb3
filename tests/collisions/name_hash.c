/* A replacement for common/name_hash.c whose hashes have only HASH_BITS bits of information, so
 * that nearly all names collide. The few values are spread over all 64 bits, because tables use
 * either end of a hash. They include 0 and UINT64_MAX, which code may mistake for "none". */
#include "common/name_hash.h"

#include <xxhash.h>

#ifndef HASH_BITS
#define HASH_BITS 2
#endif
_Static_assert(HASH_BITS >= 0 && HASH_BITS <= 32, "a few bits");

#define HASH_MASK ((1ULL << HASH_BITS) - 1)

/* A product with this has only the low bits of the other factor. Without any bits, it is 0. */
const uint64_t name_hash_prime = UINT64_MAX - (UINT64_MAX >> HASH_BITS);

uint64_t name_hash(uint64_t seed, struct span name)
{
    const uint64_t bits = XXH3_64bits_withSeed(name.ptr, name.len, seed) & HASH_MASK;
    return bits < 2 ? -bits : XXH3_64bits(&bits, sizeof bits);
}

uint64_t name_hash_id(uint64_t seed, const struct uuid *id)
{
    return name_hash(seed, span_of(id->bytes, sizeof id->bytes));
}
