/* Keeps `sierradb archive restore` from starting a second store beside one that still runs. Both
 * would acknowledge the same versions of a stream. False: a message went to stderr. */
#pragma once

#include "common/roster.h"
#include "supervisor/backup/restore.h"
#include "supervisor/backup/source.h"

/* The nodes of a restore's source, as far as they are known. Zeroed is valid. */
struct source_members {
    const char *url;             /* the source's archive; NULL: the source consists of backups */
    bool voters[NODE_COUNT_MAX]; /* the nodes with a vote at the end of some log */
    bool is_checked, has_fingerprint;
    uint64_t fingerprint; /* the objects in the node's own archive, at the first check */
    /* The results of the last check. */
    bool replaces;         /* the restored store takes the source's place; otherwise it is a copy */
    struct roster awaited; /* the members beyond network.peers that the restored node lists */
};

/* False: the source's store may still run. A restore checks before its download, and again when it
 * has read the voters. sources: only the backups among them are used. It changes archive.url. */
bool members_check(struct source_members *members, const struct member *node, struct config *config,
                   const struct source *sources, size_t count);
/* Replaces the list in the meta.json of the restored store. */
void members_put_list(const struct source_members *members, struct meta *meta);
/* Prints what the operator must know of the source's other nodes, if there are any. */
void members_print(const struct source_members *members);
