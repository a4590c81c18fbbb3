/* The hashes of names, tags, types, keys and ids. Such a hash only finds candidates: its user then
 * compares the names, or loses no more than time if two are taken for one. Index files store these
 * hashes, so they must not change. Pure.
 *
 * XXH3 combines the seed with a short name before it mixes them. A number that is added to the seed
 * can therefore cancel a difference between two names, and makes collisions frequent.
 *
 * tests/collisions links the programs with a name_hash.c of its own, whose hashes have only a few
 * bits. All that decides a hash must therefore be defined in that file. */
#pragma once

#include "common/uuid.h"

extern const uint64_t name_hash_prime;

uint64_t name_hash(uint64_t seed, struct span name);
/* Works as name_hash does on the id's bytes, but faster. */
uint64_t name_hash_id(uint64_t seed, const struct uuid *id);

/* Extends another kind of hash, FNV-1a, by one byte. That gives the hashes of all prefixes of a
 * name in one pass. The empty name's is NAME_HASH_BASIS. */
#define NAME_HASH_BASIS 0xcbf29ce484222325U
static inline uint64_t name_hash_extend(uint64_t hash, uint8_t byte)
{
    return (hash ^ byte) * name_hash_prime;
}
