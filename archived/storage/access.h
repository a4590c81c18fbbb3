/* What all threads need to reach the archive: its settings, and the files that they name. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "archived/object/key.h"
#include "archived/storage/credentials.h"
#include "common/opener.h"

enum request_method { REQUEST_PUT, REQUEST_GET, REQUEST_DELETE, REQUEST_LIST };
#define REQUEST_METHODS 4U

struct access {
    const struct config *config;
    struct opener *opener;  /* NULL: this process opens files itself */
    struct archive_key key; /* it is read once, before any other thread uses it */
    pthread_mutex_t lock;   /* of the next two, which are replaced */
    struct credentials credentials;
    struct buf certificates;
    atomic_uint_least64_t requests[REQUEST_METHODS][2]; /* failed, done */
    atomic_uint_least64_t sent_bytes;
    atomic_uint_least64_t wait_told_ms; /* when a command last said that it waits (retry.h) */
};

void access_init(struct access *access, const struct config *config, struct opener *opener);
void access_release(struct access *access);
/* Reads the files again. False: *error says what is wrong, and what was read before stays. */
bool access_load(struct access *access, struct buf *error);
void access_count(struct access *access, enum request_method method, bool is_done);
/* As in stats_reply. */
void access_print_stats(struct access *access, struct buf *out);
