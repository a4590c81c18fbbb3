/* A set of names in a hash table. Each member is one allocation, whose address is its number. */
#include "common/name_set.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/name_hash.h"

struct member {
    struct hash_entry entry; /* must be the first member */
    size_t len;
    uint8_t name[];
};

static struct member *find(const struct name_set *set, struct span name);

bool name_set_has(const struct name_set *set, struct span name)
{
    return find(set, name) != NULL;
}

uint64_t name_set_add(struct name_set *set, struct span name)
{
    struct member *member = find(set, name);
    if (member == NULL) {
        member = malloc(sizeof *member + name.len);
        ASSERT(member != NULL);
        member->len = name.len;
        if (name.len > 0)
            memcpy(member->name, name.ptr, name.len);
        hash_index_add(&set->index, &member->entry, name_hash(set->index.seed, name));
        set->count++;
    }
    return (uintptr_t)member;
}

void name_set_remove(struct name_set *set, struct span name)
{
    struct member *member = find(set, name);
    if (member == NULL)
        return;
    hash_index_remove(&set->index, &member->entry);
    set->count--;
    free(member);
}

void name_set_release(struct name_set *set)
{
    for (struct hash_entry *entry = hash_index_each(&set->index, NULL), *next; entry != NULL;
         entry = next) {
        next = hash_index_each(&set->index, entry);
        free(entry);
    }
    hash_index_release(&set->index);
    set->count = 0;
}

static struct member *find(const struct name_set *set, struct span name)
{
    if (set->count == 0)
        return NULL;
    for (struct hash_entry *entry = hash_index_first(&set->index, name_hash(set->index.seed, name));
         entry != NULL; entry = hash_index_next(entry)) {
        struct member *member = (struct member *)entry;
        if (span_equal(span_of(member->name, member->len), name))
            return member;
    }
    return NULL;
}
