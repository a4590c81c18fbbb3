/* A cluster's membership list (the *roster*): its nodes, their addresses and zones, and which of
 * them are removed. Pure.
 *
 * Any node may change the list, and nodes pass it on to each other. A merge keeps the entry with
 * the higher version, and breaks ties by content. So lists that have seen the same changes are
 * equal, whatever their order was. Safety doesn't depend on the list, because each bucket's log
 * names its voters. A cluster without a list has the nodes and the placement of its bootstrap. */
#pragma once

#include "common/config.h"
#include "common/limits.h"

/* Both sizes include the terminating NUL. */
#define ROSTER_ADDRESS_LEN 200U
#define ROSTER_ZONE_LEN    64U
/* The limit on a node's address and zone together, so that a list of NODE_COUNT_MAX nodes fits into
 * one frame between nodes. */
#define ROSTER_TEXTS_LEN_MAX 224U
/* `version` and `directory` stay below this, so that JSON parsers read them exactly. */
#define ROSTER_NUMBER_MAX (1ULL << 53U)

struct roster_entry {
    bool listed;  /* false: no node has had this index */
    bool removed; /* the node's replicas must move away; its entry stays in the list */
    uint64_t version;
    uint64_t directory;               /* identifies the node's data directory; 0: any will do */
    char address[ROSTER_ADDRESS_LEN]; /* HOST:PORT; empty: not known */
    char zone[ROSTER_ZONE_LEN];       /* node.zone; empty if the node has reported none */
    bool preferred;                   /* the zone is also the node's cluster.leader_zone */
};

/* A zeroed struct is "no list". */
struct roster {
    struct roster_entry *entries; /* indexed by node */
    uint32_t count;               /* the highest index + 1 */
    /* Nodes hold and lead equally many buckets even without zones (common/placement.h). The flag is
     * never cleared, so a merged list has it if either list had it. */
    bool is_even;
};

void roster_release(struct roster *roster);
/* Adds the nodes that the cluster began with, in version 0. Those that multicast DNS finds have no
 * address. */
void roster_add_birth(struct roster *roster, const struct config *config, bool is_even);
/* Returns a node's entry, or NULL if it isn't listed. Valid until the next change. */
const struct roster_entry *roster_find(const struct roster *roster, uint64_t node);
/* Counts the listed nodes, including removed ones. */
uint32_t roster_size(const struct roster *roster);
/* Equal lists have equal hashes. 0: no list. */
uint64_t roster_hash(const struct roster *roster);
/* Whether placement uses zones, which requires a zone for every node that isn't removed. */
bool roster_is_zoned(const struct roster *roster);
/* Whether both nodes are listed with the same zone, which isn't empty. */
bool roster_share_zone(const struct roster *roster, uint32_t a, uint32_t b);

/* Fails without a change if the address is too long, or isn't one HOST:PORT in ASCII. */
bool roster_set_address(struct roster_entry *entry, struct span address);
/* Fails without a change if the zone is too long, or has characters other than A-Za-z0-9._- */
bool roster_set_zone(struct roster_entry *entry, struct span zone, bool preferred);
/* Whether this node has a configured zone, but its entry is missing, or differs from the
 * configuration in `zone` or `preferred`. */
bool roster_lacks_zone(const struct roster *roster, const struct config *config);
/* Adds or replaces a node's entry, and gives it the next version. */
void roster_change(struct roster *roster, uint32_t node, struct roster_entry entry);
/* Merges one entry: stores it if it is newer than the list's. Returns whether the list changed. */
bool roster_take(struct roster *roster, uint32_t node, const struct roster_entry *entry);
/* Like roster_take, for all entries of another list and for its `is_even`. */
bool roster_merge(struct roster *roster, const struct roster *other);
