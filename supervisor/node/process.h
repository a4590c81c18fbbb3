/* One incarnation of a child process: spawned with a cleaned environment, watched until it ends. */
#pragma once

#include <uv.h>

#include "common/config.h"
#include "common/opener.h"
#include "common/uuid.h"

struct process;

/* A program of this node. Its file stays open: the same version is started again when another one
 * has taken its place. */
struct program {
    char *path; /* absolute; NULL: none */
    int fd;
};

struct process_spec {
    struct program program;
    uint64_t index, boot, supervisor_boot;
    const char *link_path; /* where it listens for the supervisor */
    uint64_t age_ms;       /* when this node started, ms since the epoch */
    struct uuid cluster_id;
    bool had_log, is_unborn; /* see proto/child_args.h */
    uint32_t format;
    bool listed;
    unsigned sharers;
    uint64_t directory, generation;
    bool gets_credentials; /* the variables AWS_* */
    int config_fd;         /* the resolved configuration; the child gets it as descriptor 3 */
    /* It gets them as descriptors from 4 on. */
    struct process_fds {
        const int *list;
        unsigned count;
    } shelves, ports;
    struct opener_paths opens; /* for it, on request; it gets a socket behind the ports */
    int input_fd;              /* the child gets it as descriptor 0; 0: nothing */
};

/* how: "exit 1" or "signal 9 (Killed)"; again: it ended in order to be started again
 * (CHILD_EXIT_AGAIN). The process is freed afterwards. */
typedef void process_exit_fn(void *ctx, const char *how, bool again);

/* Must be called on the main thread: PR_SET_PDEATHSIG follows the thread that forked. NULL:
 * logged. */
struct process *process_start(uv_loop_t *loop, const struct process_spec *spec,
                              process_exit_fn *on_exit, void *ctx, const struct log *log);
void process_kill(struct process *process);
void process_signal(struct process *process, int number);
int process_pid(const struct process *process);
/* Waits for dead children that the loop doesn't know: as a container's first process, a node gets
 * those whose parents have ended, and libuv leaves them. Call it now and then. */
void process_reap_orphans(uv_loop_t *loop);

/* Finds "sierradb-netd" and its like: beside this program, in the build tree, or in libexec. */
enum err process_find_program(const char *name, const char *build_folder,
                              struct program *ret_program);
/* Runs a program with --version, and waits a few seconds at most. Returns whether it is of this
 * version. If not, `why` gets a line without an end that names it. A child has its usual cleaned
 * environment, and any other program that of this process. */
bool process_try(struct program program, bool is_child, struct buf *why);
/* Appends what a process that has ended has written to its input_fd, a file in memory. */
void process_read_result(int fd, struct buf *out);
/* Moves the bytes into a sealed file in memory, and wipes the buffer. Returns the descriptor, or -1
 * if descriptors or memory are short. process_start fails with such a config_fd. */
int process_seal(struct buf *bytes);
/* The configuration in such a file. Returns its descriptor. Without secrets, other
 * words stand for those that are set: a process may have to know that there is a password.
 * attached: a packed message, or nothing (proto/child.h). */
int process_config_fd(const struct config *config, bool secrets, struct span attached);
/* The same with archive.proxy, which no other process gets, and without netd's secrets. */
int process_archived_config_fd(const struct config *config, struct span attached);
