/* Watches the *live files*: those that the settings name, and that a process reads at its start and
 * often again later. They are the certificate with its key, the users, and the archive's keys,
 * credentials and CA certificates. A running process outlasts a broken one with what it read
 * before, but a new process would have nothing. So a split doesn't switch while one is broken. A
 * file may still break during a restart, so the files that clients depend on are copied into memory
 * while a restart may come, for the new processes to fall back on (common/opener.h). */
#pragma once

#include "common/opener.h"

/* A problem travels in the nodes' gossip. */
#define LIVE_FILES_PROBLEM_BYTES_MAX 400U

struct live_files {
    struct buf seen;    /* the status of each file at the last look */
    struct buf problem; /* names a broken file and the remedy, in one line; empty: none is broken */
    uint64_t key_id;    /* archive.key_file's id when it was first readable; 0: it never was */
};

/* Remembers the archive's key, unless that is done. Another key counts as a problem afterwards. */
void live_files_note_key(struct live_files *files, const struct config *config);
/* Updates files->problem, and the copies if nothing is broken. It then reads the files again only
 * when one has changed. */
void live_files_look(struct live_files *files, const struct config *config,
                     int copies[static OPENER_COPIES]);
/* Drops the problem and the copies. An outdated copy could let a removed user in. */
void live_files_forget(struct live_files *files, int copies[static OPENER_COPIES]);
