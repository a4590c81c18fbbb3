/* The list of a cluster's nodes: who belongs to it, where each one is, and who is to go.
 *
 * Any node may change it, and nodes pass it on to each other. Lists that have seen the same changes
 * are equal, whatever their order was. No safety rests on it: who may vote stands in each bucket's
 * log. A cluster without a list has the nodes and the placement of its bootstrap. Pure. */
#pragma once

#include "common/config.h"
#include "common/limits.h"

/* With the terminating NUL. */
#define ROSTER_ADDRESS_LEN 200U
#define ROSTER_ZONE_LEN    64U
/* Characters of a node's address and zone together. A list of NODE_COUNT_MAX such nodes fits a
 * frame between nodes. */
#define ROSTER_TEXTS_LEN_MAX 224U
/* Versions and directories are below it: whoever reads JSON can hold them. */
#define ROSTER_NUMBER_MAX (1ULL << 53U)

struct roster_entry {
    bool listed;  /* false: no node has had this index */
    bool removed; /* its copies are to move away; the index stays in the list */
    uint64_t version;
    uint64_t directory;               /* the number of its data directory; 0: any will do */
    char address[ROSTER_ADDRESS_LEN]; /* HOST:PORT; empty: not known */
    char zone[ROSTER_ZONE_LEN];       /* its node.zone; empty: it has told none */
    bool preferred;                   /* that is its cluster.leader_zone, too */
};

/* A zeroed struct is "no list". */
struct roster {
    struct roster_entry *entries; /* by index */
    uint32_t count;               /* the highest index + 1 */
    /* Nodes hold and lead equally many buckets even without zones (common/placement.h). The flag is
     * never cleared, so a merged list has it if either list had it. It needs DATA_FORMAT_EVEN. */
    bool is_even;
};

void roster_release(struct roster *roster);
/* Adds the nodes that the cluster began with, in version 0. Those that multicast DNS finds have no
 * address. The list is even if the store's data format allows that. */
void roster_add_birth(struct roster *roster, const struct config *config, uint64_t format);
/* NULL: that index isn't in the list. Valid until the next change. */
const struct roster_entry *roster_find(const struct roster *roster, uint64_t node);
/* How many nodes are in it, removed ones included. */
uint32_t roster_size(const struct roster *roster);
/* Equal lists have equal hashes. 0: no list. */
uint64_t roster_hash(const struct roster *roster);
/* Zones count: all nodes that aren't removed have one. */
bool roster_is_zoned(const struct roster *roster);
/* Both nodes are in the list, and have the same zone. */
bool roster_share_zone(const struct roster *roster, uint32_t a, uint32_t b);

/* False, and nothing is changed: the text is too long, or not one HOST:PORT in ASCII. */
bool roster_set_address(struct roster_entry *entry, struct span address);
/* False, and nothing is changed: the text is too long, or has others than A-Za-z0-9._- in it. */
bool roster_set_zone(struct roster_entry *entry, struct span zone, bool preferred);
/* The node's keys name a zone, and the list says something else, or nothing. */
bool roster_lacks_zone(const struct roster *roster, const struct config *config);
/* Makes this the node's entry, in the next version. */
void roster_change(struct roster *roster, uint32_t node, struct roster_entry entry);
/* Keeps the later one of the list's entry and this one. True: the list has changed. */
bool roster_take(struct roster *roster, uint32_t node, const struct roster_entry *entry);
/* The same for all entries of another list, and for its flag. */
bool roster_merge(struct roster *roster, const struct roster *other);
