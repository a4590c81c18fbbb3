/* The state that all threads share to reach the archive: its settings, and the contents of the
 * files that those name. */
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
    uint64_t device;         /* on which this node has last found the archive's directory, or 0 */
    pthread_mutex_t opening; /* guards the opener */
    struct opener *opener;   /* NULL if this process opens files itself */
    /* The keys are read once, before any other thread uses them. */
    struct archive_key key;      /* the key that encrypts: a copy of the first of `keys` */
    struct buf keys;             /* struct archive_key: the list that key.next leads into */
    atomic_bool has_refused_key; /* a key file was readable, but its content was refused */
    pthread_mutex_t renewing;    /* held during a renewal; taken before the other two locks */
    pthread_mutex_t lock;        /* guards the next five fields */
    struct open_part *parts;     /* the files that threads are writing now (directory.c) */
    struct credentials credentials;
    struct validity validity;
    char renewal_error[STORAGE_ERROR_SIZE]; /* why the last renewal failed */
    struct buf certificates;
    atomic_uint_least64_t requests[REQUEST_METHODS][2]; /* counts: [0] failed, [1] succeeded */
    atomic_uint_least64_t sent_bytes;
    atomic_uint_least64_t wait_told_ms; /* when a command last said that it waits (retry.h) */
};

/* The inputs of a request to the provider of credentials. A zeroed role may be released. */
struct role {
    enum archive_provider provider;
    struct buf url;
    size_t origin_len;             /* the length of the URL without its path */
    struct span arn, session_name; /* only for a web identity; the name may be empty */
    struct buf token;              /* authenticates the request; may be empty */
};

void access_init(struct access *access, const struct config *config, struct opener *opener);
void access_release(struct access *access);
/* Loads the keys unless that is done, and for S3 reads the files of credentials and CA certificates
 * again. It makes no request. On failure, *error says what is wrong, and what was read before
 * stays. */
bool access_load(struct access *access, struct buf *error);
/* Replaces *ids by the ids (uint64_t) of the keys that the files have now. A restore would read
 * those, while the keys in use stay as they were first read. On failure, *error says what is
 * wrong. */
bool access_read_key_ids(struct access *access, struct buf *ids, struct buf *error);
/* Like access_load, but only for credentials that are in a file or in variables. */
bool access_reload_credentials(struct access *access, struct buf *error);
/* Fills a zeroed *role from the settings, the variables and the token's file. Release it even after
 * a failure. */
bool access_read_role(struct access *access, struct role *role, struct buf *error);
void role_release(struct role *role);
/* Counts a request. `is_done` means that it has succeeded. */
void access_count(struct access *access, enum request_method method, bool is_done);
/* Prints the counters in the form of stats_reply. */
void access_print_stats(struct access *access, struct buf *out);
