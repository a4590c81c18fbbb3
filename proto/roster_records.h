/* Converts the membership list (common/roster.h) to and from the node_entry records of messages. */
#pragma once

#include "common/roster.h"
#include "proto/messages.h"

static inline void roster_pack(const struct roster *roster, struct buf *out)
{
    for (uint32_t node = 0; node < roster->count; node++) {
        const struct roster_entry *entry = &roster->entries[node];
        if (entry->listed)
            rec_pack_node_entry(out, &(struct rec_node_entry){.node = node,
                                                              .version = entry->version,
                                                              .directory = entry->directory,
                                                              .address = span_str(entry->address),
                                                              .removed = entry->removed,
                                                              .zone = span_str(entry->zone),
                                                              .preferred = entry->preferred,
                                                              .even = roster->is_even});
    }
}

/* Appends a complete `nodes` message with the list. */
static inline void roster_pack_message(const struct roster *roster, uint64_t directory,
                                       struct buf *out)
{
    struct buf records = {0};
    roster_pack(roster, &records);
    msg_pack_nodes(out, &(struct msg_nodes){.nodes = buf_span(&records), .directory = directory});
    buf_release(&records);
}

/* Merges the records into the list, and skips invalid ones. Returns whether the list changed. */
static inline bool roster_take_records(struct roster *roster, struct span records)
{
    bool changed = false;
    struct rec_node_entry record;
    while (rec_next_node_entry(&records, &record) == ERR_OK) {
        struct roster_entry entry = {.listed = true,
                                     .removed = record.removed,
                                     .version = record.version,
                                     .directory = record.directory};
        if (record.node >= NODE_COUNT_MAX || record.version >= ROSTER_NUMBER_MAX ||
            record.directory >= ROSTER_NUMBER_MAX || !roster_set_address(&entry, record.address) ||
            !roster_set_zone(&entry, record.zone, record.preferred != 0))
            continue;
        changed |= roster_take(roster, (uint32_t)record.node, &entry);
        changed |= record.even != 0 && !roster->is_even;
        roster->is_even |= record.even != 0;
    }
    return changed;
}
