/* The list of nodes: entries with versions, of which the later one holds. */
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

void roster_add_birth(struct roster *roster, const struct config *config)
{
    const struct config_peers *peers = &config->network.peers;
    for (uint32_t node = 0; node < config->node.count; node++) {
        struct roster_entry entry = {.listed = true};
        struct buf address = {0};
        if (node < peers->count)
            config_print_peer(&peers->list[node], &address);
        else if (node == config->node.index && !address_is_any(config->network.cluster_address))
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
    uint64_t hash = 0;
    for (uint32_t node = 0; node < roster->count; node++) {
        const struct roster_entry *entry = &roster->entries[node];
        const uint64_t numbers[] = {entry->listed, entry->removed, entry->version,
                                    entry->directory};
        hash = XXH3_64bits_withSeed(numbers, sizeof numbers, hash);
        hash = XXH3_64bits_withSeed(entry->address, strlen(entry->address), hash) | 1U;
    }
    return hash;
}

bool roster_set_address(struct roster_entry *entry, struct span address)
{
    char text[ROSTER_ADDRESS_LEN] = {0};
    if (address.len >= sizeof text)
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
        *roster = (struct roster){.entries = more, .count = node + 1};
    }
    roster->entries[node] = *entry;
    return true;
}

bool roster_merge(struct roster *roster, const struct roster *other)
{
    bool changed = false;
    for (uint32_t node = 0; node < other->count; node++) {
        if (other->entries[node].listed)
            changed |= roster_take(roster, node, &other->entries[node]);
    }
    return changed;
}

/* Two nodes may have made the same version. Then any order will do in which all nodes agree. */
static bool is_later(const struct roster_entry *a, const struct roster_entry *b)
{
    if (a->version != b->version)
        return a->version > b->version;
    if (a->directory != b->directory)
        return a->directory > b->directory;
    if (a->removed != b->removed)
        return a->removed;
    return strcmp(a->address, b->address) > 0;
}
