/* Checks that all nodes archive to the same storage, with the same key. Otherwise each leader can
 * read its own objects back, but no restore gets all buckets. The module decides when to download a
 * recent object of another node, and judges the result.
 *
 * It is pure. Where there are threads, the caller holds one lock around each call. */
#pragma once

#include "archived/core/shipper.h"

/* A recent object of a peer. */
struct peer_sample {
    uint64_t node, generation;
    uint32_t bucket;
    struct object_name name;
};

/* A new check is zeroed, except for `config`. */
struct peer_check {
    struct scrub_config config;
    bool has_sample;
    struct peer_sample sample;
    int64_t due_ms;
    unsigned failures; /* failed requests in a row */
    bool is_split;     /* The peer has another storage or key. */
    char error[SHIPPER_ERROR_SIZE];
};

/* The result of reading a sample. */
struct peer_result {
    const char *error; /* NULL if the storage has answered */
    enum damage damage;
    uint64_t bytes;
    /* A listing of the sample's bucket, made after the read. Only DAMAGE_MISSING needs it. */
    const struct listing *listing;
};

/* Takes the sample from the supervisor's reply. Forgets earlier findings if the peer has changed,
 * or if there is no sample. */
void peer_on_reply(struct peer_check *check, const struct msg_archive_reply *reply);
/* Returns when check->sample is to be read next, or INT64_MAX while there is none. */
int64_t peer_due_ms(const struct peer_check *check);
void peer_on_result(struct peer_check *check, const struct peer_sample *sample,
                    const struct peer_result *result, int64_t now_ms);
