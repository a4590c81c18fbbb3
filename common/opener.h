/* Files that an operator replaces while the node runs, opened for a sandboxed process by its
 * supervisor. A Landlock rule is about an inode, so it is lost when the file's directory is
 * replaced, as Kubernetes does at each renewal. The supervisor opens the configured path anew each
 * time, and nothing else: the process needs no access to any directory. */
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

/* What a process may ask for. NULL or "": not this file. */
struct opener_paths {
    const char *of[OPENER_FILES];
};

/* The side of the sandboxed process. For one thread. */
struct opener {
    int fd;
    bool is_late; /* the reply to the last request is still to come */
};

struct opener_paths opener_paths_of(const struct config *config, bool with_users);
struct opener_paths opener_paths_of_archive(const struct config *config);
/* The variable that names OPENER_ARCHIVE_TOKEN. NULL: the provider of credentials takes no token.
 */
const char *opener_token_variable(const struct config *config);
/* Starts a thread that answers one process, so that a file system that hangs doesn't stop the
 * supervisor. Returns that process's socket; the thread ends when it is closed everywhere. -1:
 * errno says why, and is 0 if there are no paths. The paths must outlive the thread. */
int opener_start(const struct opener_paths *paths);

/* As open() for reading, which doesn't wait for a FIFO. opener: NULL opens the path here. Waits a
 * second at most, and not at all while the supervisor is late: then errno is EAGAIN. */
int opener_open(struct opener *opener, enum opener_file file, const char *path);
/* This errno of opener_open says nothing about the file: try again, even if it doesn't change. */
bool opener_error_passes(int error);
