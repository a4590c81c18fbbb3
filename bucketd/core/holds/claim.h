/* A *claim* is something that a request needs for itself, and that a prepared transaction locks: a
 * partition key, a stream's name in a partition, an event id that a client has chosen, or a pending
 * event of a consumer group. Only claim_compare tells whether two claims are the same. */
#pragma once

#include "common/name_hash.h"
#include "common/uuid.h"
#include "proto/groups.h"

enum claim_kind { CLAIM_KEY, CLAIM_STREAM, CLAIM_EVENT, CLAIM_PLACE };

/* The fields that a kind doesn't use may have any value. */
struct claim {
    enum claim_kind kind;
    uint32_t key_index; /* the key's number in a prepare */
    bool is_shared;     /* The request waits for a hold of this, but not for other requests. */
    struct uuid id;     /* CLAIM_KEY, CLAIM_EVENT */
    struct span name;   /* CLAIM_STREAM; CLAIM_PLACE: the group's key */
    struct span group;
    struct group_place place; /* CLAIM_STREAM has its partition only */
};

static inline uint64_t claim_hash(uint64_t seed, const struct claim *claim)
{
    if (claim->kind == CLAIM_KEY || claim->kind == CLAIM_EVENT)
        return name_hash_id(seed + claim->kind, &claim->id);
    const bool is_place = claim->kind == CLAIM_PLACE;
    const uint64_t numbers[] = {claim->place.partition, is_place ? claim->place.number : 0};
    uint64_t hash = name_hash(seed, span_of(numbers, sizeof numbers));
    hash = name_hash(hash, claim->name);
    return is_place ? name_hash(hash, claim->group) : hash;
}

/* Orders claims by what they lock, whoever makes them. */
static inline int claim_compare(const struct claim *a, const struct claim *b)
{
    if (a->kind != b->kind)
        return a->kind < b->kind ? -1 : 1;
    if (a->kind == CLAIM_KEY || a->kind == CLAIM_EVENT)
        return memcmp(&a->id, &b->id, sizeof a->id);
    if (a->place.partition != b->place.partition)
        return a->place.partition < b->place.partition ? -1 : 1;
    int order = span_compare(a->name, b->name);
    if (order != 0 || a->kind == CLAIM_STREAM)
        return order;
    order = place_compare(&a->place, &b->place);
    return order != 0 ? order : span_compare(a->group, b->group);
}
