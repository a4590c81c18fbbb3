/* Writes one bucket's log from its objects, as the sealed segments of a backup. */
#pragma once

#include "archived/tools/archive.h"
#include "bucketd/core/log/log.h"

struct rebuilding {
    const struct archive *archive;
    uint32_t bucket;
    const char *dir;
    /* Entries come from the highest object, or else from the one with the most content. */
    bool undoes_deletions;
    uint64_t kept_idx;                          /* an entry whose place is wanted; 0: none */
    void (*on_read)(void *ctx, uint64_t bytes); /* of plain entries; called in its thread */
    void *ctx;

    /* What came of it, also after an error. The log is whole up to `last`. */
    enum err err; /* ERR_CORRUPT: an object is, or is missing; ERR_EXISTS: there is a fork */
    struct archive_text problem;
    struct wal_point last, kept;
    uint64_t segments, kept_segment;
    uint64_t events, reached, data_format;
    bool has_groups, has_emptied_prepares;
};

/* In any thread. It may list the bucket again. */
void rebuild_log(struct rebuilding *rebuilding, struct storage *storage, const struct log *log);
