/* Merges membership lists without consensus, by a total order on each node's entries. */
#include "common/roster.h"

#include <stdlib.h>
#include <xxhash.h>

#include "common/address.h"
#include "common/assert.h"
#include "common/config_keys.h"

static bool is_later(const struct roster_entry *a, const struct roster_entry *b);

void roster_release(struct roster *roster)
{
    free(roster->entries);
    *roster = (struct roster){0};
}

void roster_add_birth(struct roster *roster, const struct config *config, bool is_even)
{
    const struct config_peers *peers = &config->network.peers;
    /* A node that has replaced node 0 has another node's address as its one peer. */
    const bool is_replacement = config->node.count == 1 && !config->cluster.bootstrap;
    roster->is_even |= is_even;
    for (uint32_t node = 0; node < config->node.count; node++) {
        struct roster_entry entry = {.listed = true};
        struct buf address = {0};
        if (node < peers->count && !is_replacement)
            config_print_peer(&peers->list[node], &address);
        else if (node == config->node.index && config->node.count == 1 &&
                 !address_is_any(config->network.cluster_address))
            buf_printf(&address, "%s", config->network.cluster_address);
        roster_set_address(&entry, buf_span(&address));
        buf_release(&address);
        roster_take(roster, node, &entry);
    }
}

const struct roster_entry *roster_find(const struct roster *roster, uint64_t node)
{
    return node < roster->count && roster->entries[node].listed ? &roster->entries[node] : NULL;
}

uint32_t roster_size(const struct roster *roster)
{
    uint32_t size = 0;
    for (uint32_t node = 0; node < roster->count; node++)
        size += roster->entries[node].listed;
    return size;
}

uint64_t roster_hash(const struct roster *roster)
{
    uint64_t hash = roster->is_even;
    for (uint32_t node = 0; node < roster->count; node++) {
        const struct roster_entry *entry = &roster->entries[node];
        const uint64_t numbers[] = {entry->listed, entry->removed, entry->version,
                                    entry->directory};
        hash = XXH3_64bits_withSeed(numbers, sizeof numbers, hash);
        hash = XXH3_64bits_withSeed(entry->address, strlen(entry->address), hash) | 1U;
        if (entry->zone[0] == '\0')
            continue; /* older programs, which know no zones, get the same hash */
        hash = XXH3_64bits_withSeed(entry->zone, strlen(entry->zone), hash + entry->preferred) | 1U;
    }
    return hash;
}

bool roster_is_zoned(const struct roster *roster)
{
    bool any = false;
    for (uint32_t node = 0; node < roster->count; node++) {
        const struct roster_entry *entry = &roster->entries[node];
        if (!entry->listed || entry->removed)
            continue;
        if (entry->zone[0] == '\0')
            return false;
        any = true;
    }
    return any;
}

bool roster_share_zone(const struct roster *roster, uint32_t a, uint32_t b)
{
    const struct roster_entry *of_a = roster_find(roster, a);
    const struct roster_entry *of_b = roster_find(roster, b);
    return of_a != NULL && of_b != NULL && of_a->zone[0] != '\0' &&
           strcmp(of_a->zone, of_b->zone) == 0;
}

bool roster_set_address(struct roster_entry *entry, struct span address)
{
    char text[ROSTER_ADDRESS_LEN] = {0};
    if (address.len >= sizeof text || address.len + strlen(entry->zone) > ROSTER_TEXTS_LEN_MAX)
        return false;
    for (size_t i = 0; i < address.len; i++) {
        if (address.ptr[i] <= ' ' || address.ptr[i] > '~' || address.ptr[i] == ',')
            return false;
        text[i] = (char)address.ptr[i];
    }
    struct config_peers parsed = {0};
    struct buf why = {0};
    bool valid = config_parse_peers(text, &parsed, &why);
    if (valid)
        memcpy(entry->address, text, sizeof text);
    config_release_peers(&parsed);
    buf_release(&why);
    return valid;
}

bool roster_set_zone(struct roster_entry *entry, struct span zone, bool preferred)
{
    static const char allowed[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-";
    char text[ROSTER_ZONE_LEN] = {0};
    if (zone.len >= sizeof text || zone.len + strlen(entry->address) > ROSTER_TEXTS_LEN_MAX)
        return false;
    if (zone.len > 0)
        memcpy(text, zone.ptr, zone.len);
    if (strspn(text, allowed) != zone.len)
        return false;
    memcpy(entry->zone, text, sizeof text);
    entry->preferred = preferred && zone.len > 0;
    return true;
}

bool roster_lacks_zone(const struct roster *roster, const struct config *config)
{
    const struct roster_entry *own = roster_find(roster, config->node.index);
    return config->node.zone[0] != '\0' &&
           (own == NULL || strcmp(own->zone, config->node.zone) != 0 ||
            own->preferred != config_is_preferred(config));
}

void roster_change(struct roster *roster, uint32_t node, struct roster_entry entry)
{
    const struct roster_entry *old = roster_find(roster, node);
    entry.listed = true;
    entry.version = old != NULL ? old->version + 1 : 1;
    roster_take(roster, node, &entry);
}

bool roster_take(struct roster *roster, uint32_t node, const struct roster_entry *entry)
{
    ASSERT(node < NODE_COUNT_MAX && entry->listed);
    const struct roster_entry *old = roster_find(roster, node);
    if (old != NULL && !is_later(entry, old))
        return false;
    if (node >= roster->count) {
        struct roster_entry *more = reallocarray(roster->entries, node + 1, sizeof *more);
        ASSERT(more != NULL);
        memset(more + roster->count, 0, (node + 1 - roster->count) * sizeof *more);
        roster->entries = more;
        roster->count = node + 1;
    }
    roster->entries[node] = *entry;
    return true;
}

bool roster_merge(struct roster *roster, const struct roster *other)
{
    bool changed = other->is_even && !roster->is_even;
    roster->is_even |= other->is_even;
    for (uint32_t node = 0; node < other->count; node++) {
        if (other->entries[node].listed)
            changed |= roster_take(roster, node, &other->entries[node]);
    }
    return changed;
}

/* Whether `a` wins over `b`. Two nodes may have made the same version; then any order will do, as
 * long as all nodes use the same. */
static bool is_later(const struct roster_entry *a, const struct roster_entry *b)
{
    if (a->version != b->version)
        return a->version > b->version;
    if (a->directory != b->directory)
        return a->directory > b->directory;
    if (a->removed != b->removed)
        return a->removed;
    if (strcmp(a->zone, b->zone) != 0)
        return strcmp(a->zone, b->zone) > 0;
    if (a->preferred != b->preferred)
        return a->preferred;
    return strcmp(a->address, b->address) > 0;
}
