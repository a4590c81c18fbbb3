/* What all threads need to reach the archive: its settings, and the files that they name. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "archived/object/key.h"
#include "archived/storage/credentials.h"
#include "common/archive_url.h"
#include "common/opener.h"

#define STORAGE_ERROR_SIZE 400U

enum request_method { REQUEST_PUT, REQUEST_GET, REQUEST_DELETE, REQUEST_LIST };
#define REQUEST_METHODS 4U

struct access {
    const struct config *config;
    enum archive_provider provider;
    pthread_mutex_t opening; /* of the opener */
    struct opener *opener;   /* NULL: this process opens files itself */
    /* The keys are read once, before any other thread uses them. */
    struct archive_key key;
    struct buf old_keys;      /* struct archive_key: the rest of its list */
    pthread_mutex_t renewing; /* see renewal.c; it is taken before the other two */
    pthread_mutex_t lock;     /* of the next five, which change */
    struct open_part *parts;  /* the files that threads are writing now (directory.c) */
    struct credentials credentials;
    struct validity validity;
    char renewal_error[STORAGE_ERROR_SIZE]; /* why the last renewal failed */
    struct buf certificates;
    atomic_uint_least64_t requests[REQUEST_METHODS][2]; /* failed, done */
    atomic_uint_least64_t sent_bytes;
    atomic_uint_least64_t wait_told_ms; /* when a command last said that it waits (retry.h) */
};

/* What a request to the provider of credentials needs. Zeroed is valid to release. */
struct role {
    enum archive_provider provider;
    struct buf url;
    size_t origin_len;             /* the URL has its path behind this */
    struct span arn, session_name; /* of a web identity; the name may be empty */
    struct buf token;              /* it proves who asks; may be empty */
};

void access_init(struct access *access, const struct config *config, struct opener *opener);
void access_release(struct access *access);
/* Reads the files again, and makes no request. False: *error says what is wrong, and what was read
 * before stays. */
bool access_load(struct access *access, struct buf *error);
/* The keys in use stay as they were first read, but a restore would read the files. This replaces
 * *ids by the ids (uint64_t) of the keys that they have now. False: *error says what is wrong. */
bool access_read_key_ids(struct access *access, struct buf *ids, struct buf *error);
/* The same as access_load for only the credentials, where they are in a file or in variables. */
bool access_reload_credentials(struct access *access, struct buf *error);
/* From the settings, the variables and the token's file. *role is zeroed, and needs a release. */
bool access_read_role(struct access *access, struct role *role, struct buf *error);
void role_release(struct role *role);
void access_count(struct access *access, enum request_method method, bool is_done);
/* As in stats_reply. */
void access_print_stats(struct access *access, struct buf *out);
