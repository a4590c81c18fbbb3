/* Reads network.users_file, for netd and for --check-config. */
#pragma once

#include <sys/stat.h>

#include "common/opener.h"
#include "netd/users/users.h"

struct users_file {
    struct users *users; /* owned by the caller */
    uint64_t hash;       /* the hash of the file's text */
};

/* `opener` may be NULL. *status becomes the file's status if it could be opened. *error says what
 * is wrong, without the path. ERR_AGAIN means that it may work later, even if the file doesn't
 * change. */
enum err users_file_read(const struct config *config, struct opener *opener,
                         const struct acts *acts, struct stat *status, struct users_file *ret_file,
                         struct buf *error);
