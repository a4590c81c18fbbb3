/* Lets a sandboxed process read files that an operator replaces while the node runs, such as
 * certificates. A Landlock rule applies to an inode, so it is lost when the file's directory is
 * replaced, as Kubernetes does at each renewal. So the supervisor opens the configured path for
 * each request, and passes the descriptor over a socket. A request is only an enum opener_file, so
 * the process can't name another path, and needs no access to any directory.
 *
 * Across a restart of the node, the supervisor may have a *copy* of the certificate, its key and
 * the users, from when they were last usable. A new process that finds a file broken asks for that.
 */
#pragma once

#include "common/config.h"

enum opener_file {
    OPENER_CERTIFICATE,
    OPENER_KEY,
    OPENER_USERS,
    OPENER_ARCHIVE_CA,
    OPENER_ARCHIVE_CREDENTIALS,
    OPENER_ARCHIVE_KEY,
    OPENER_ARCHIVE_OLD_KEYS,
    OPENER_ARCHIVE_TOKEN,
    OPENER_FILES
};
/* The first files may have copies. */
#define OPENER_COPIES (OPENER_USERS + 1U)

/* The files that a process may request. A file whose path is NULL or "" isn't available. */
struct opener_paths {
    const char *of[OPENER_FILES];
    const int *copies; /* NULL, or OPENER_COPIES descriptors, each 0 if there is no copy */
};

/* The sandboxed process's end of the socket. It isn't thread-safe. */
struct opener {
    int fd;
    bool is_late;    /* the reply to the last request is still to come */
    bool is_direct;  /* the process isn't in its sandbox yet, and opens the files itself */
    bool wants_copy; /* opener_open opens the file's copy, or fails if there is none */
};

struct opener_paths opener_paths_of(const struct config *config, bool with_users);
struct opener_paths opener_paths_of_archive(const struct config *config);
/* Returns the name of the environment variable with the path of OPENER_ARCHIVE_TOKEN, or NULL if
 * the credentials provider takes no token. */
const char *opener_token_variable(const struct config *config);
/* Starts a thread that serves one process, so that a hanging file system doesn't block the
 * supervisor. Returns the socket for that process; the thread exits when all its copies are closed.
 * Otherwise returns -1 and sets errno, to 0 if there are no paths. The strings must outlive the
 * thread. */
int opener_start(const struct opener_paths *paths);

/* Opens a file read-only, without blocking on a FIFO. Returns a descriptor, or -1 with errno.
 * `path` is used only if `opener` is NULL or direct. Fails with EAGAIN after a second without a
 * reply, or at once while an earlier reply is outstanding. */
int opener_open(struct opener *opener, enum opener_file file, const char *path);
/* Whether an errno of opener_open is transient. If so, retry even if the file hasn't changed. */
bool opener_error_passes(int error);
