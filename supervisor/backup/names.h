/* What lies in the directory that backups are made in:
 *
 *   TARGET/20261217-124059.123-node0/   a backup: time (UTC) and node
 *   TARGET/...123-incomplete-node0/     one that may lack acknowledged events
 *   TARGET/.part-.../                   one that isn't whole (yet), or is being removed
 *   TARGET/.lock                        only one is made at a time */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define NAMES_PART     ".part-"
#define NAMES_NAME_MAX 64u

/* Of a backup that is begun now. */
void names_make(uint32_t node, char name[static NAMES_NAME_MAX]);
void names_mark_incomplete(char name[static NAMES_NAME_MAX]);
/* Those of this node's backups, the oldest first; the caller frees each and the list. A name later
 * than `now`, that of the newest, was made while the clock was wrong: it counts as older than all
 * others. */
size_t names_list(const char *target, uint32_t node, const char *now, char ***ret_names);
/* Takes the lock, which ends with the process, and removes what isn't whole. False: a message went
 * to stderr. */
bool names_lock(const char *target);
/* Of `made` and the complete backups that it continues, the oldest go until `keep` are left. All
 * others stay, since they may have the only copy of events. A warning names the complete ones. */
bool names_prune(const char *target, uint32_t node, const char *made, uint64_t keep);
