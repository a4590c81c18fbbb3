/* Reads an object of another node back. Each leader's own scrub passes even if the nodes have
 * different keys or storages, but then no restore gets all buckets. Pure: where there are threads,
 * the caller holds one lock around each call. */
#pragma once

#include "archived/core/shipper.h"

/* A recent object of a peer. */
struct peer_sample {
    uint64_t node, generation;
    uint32_t bucket;
    struct object_name name;
};

/* Zeroed but for `config`, it is valid. */
struct peer_check {
    struct scrub_config config;
    bool has_sample;
    struct peer_sample sample;
    int64_t due_ms;
    unsigned failures; /* of requests, in a row */
    bool is_split;     /* the peer has another storage or key */
    char error[SHIPPER_ERROR_SIZE];
};

/* What came of reading a sample. */
struct peer_result {
    const char *error; /* NULL: the storage has answered */
    enum damage damage;
    uint64_t bytes;
    /* With DAMAGE_MISSING: a listing of the sample's bucket, made after that answer. */
    const struct listing *listing;
};

void peer_on_reply(struct peer_check *check, const struct msg_archive_reply *reply);
/* When check->sample is to be read next. INT64_MAX: not before there is one. */
int64_t peer_due_ms(const struct peer_check *check);
void peer_on_result(struct peer_check *check, const struct peer_sample *sample,
                    const struct peer_result *result, int64_t now_ms);
