/* How a node's supervisor was started, and what it passes on when it executes itself again.
 *
 * A *restart* is one that nobody asked for, as at the switch of a split. It must not depend on
 * files that somebody may be editing, so it runs the same five programs with the settings and
 * secrets in force. These cross the exec in the *handover*, a sealed file in memory that exists
 * only for that moment. A *reload* (SIGUSR2) has no handover: it starts the installed program,
 * which reads its settings like any other start. Both keep the ports open (ports.h). */
#pragma once

#include <limits.h>

#include "common/config.h"
#include "supervisor/node/ports.h"
#include "supervisor/node/process.h"

#define LAUNCH_RUNNING_PROGRAM "/proc/self/exe"
/* The environment of a reload's trial has the running node's directories, and the numbers of its
 * ports, each between commas. Any version would refuse a name that begins with SIERRADB_. */
#define RELOAD_DIR     "RELOADING_SIERRADB_DIR"
#define RELOAD_RUN_DIR "RELOADING_SIERRADB_RUN_DIR"
#define RELOAD_PORTS   "RELOADING_SIERRADB_PORTS"
/* Every version prints this when --check-config has passed. */
#define RELOAD_VALID "# The configuration is valid."

enum program_kind { PROGRAM_NETD, PROGRAM_BUCKETD, PROGRAM_WEBD, PROGRAM_ARCHIVED };
#define PROGRAM_KINDS 4U

struct launch {
    char installed[PATH_MAX]; /* the supervisor's path with its links, which may change later */
    char **argv;
    struct ports kept; /* kept by the program before the exec, and not yet in use again */
    struct program programs[PROGRAM_KINDS];
    struct buf settings; /* the settings as loaded, before the node completed them from its data */
    int copies[OPENER_COPIES]; /* copies of live files (live_files.h); 0: none */
    bool is_restart;
    bool was_ready; /* the node is in the switch of a split, and was ready before it */
};

/* Takes the ports and the handover if there are any, and closes all other descriptors from 3 on. */
void launch_init(struct launch *launch, int argc, char **argv);
void launch_release(struct launch *launch);
/* Blocks SIGUSR2, which so waits until the node has a handler. Call it before reading settings. */
void launch_defer_reload(void);
/* Gives a restart its finished configuration. Keys that nobody gave are still unset in it. */
void launch_take_config(const struct launch *launch, struct config *ret_config);
/* Records the settings and opens the programs, for all later restarts. Call it before anything
 * changes the configuration. */
void launch_record(struct launch *launch, const struct config *config);
/* Executes the running program with a handover. `in_force` supplies the secrets, which the node may
 * have made or read since launch_record. Returns only if the exec fails, with errno set. */
void launch_restart(const struct launch *launch, const struct config *in_force);
/* Whether a restart would find its directories writable and its programs able to run. If not, `why`
 * gets one line without an end. Only `executes` finds faults such as a broken shared library, and
 * takes some milliseconds for that. */
bool launch_check(const struct launch *launch, const struct config *config, bool executes,
                  struct buf *why);
/* The same for the directories alone. It makes run_dir again if that was deleted. */
bool launch_check_dirs(const char *dir, const char *run_dir, struct buf *why);
/* Whether a node with these settings runs that program. */
bool launch_needs_program(const struct config *config, enum program_kind kind);
enum err launch_find_program(enum program_kind kind, struct program *ret_program);
/* Returns "netd" and its like. The program's file is sierradb-NAME. */
const char *launch_program_name(enum program_kind kind);
