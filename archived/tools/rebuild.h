/* Rebuilds one bucket's log from its archived objects, for a restore. It downloads only the part
 * that an earlier run hasn't (journal.h). Each entry comes from the object of highest rank that has
 * it, or from an older copy if that object can't be read. */
#pragma once

#include "archived/tools/fetcher.h"
#include "archived/tools/journal.h"
#include "archived/tools/log_writer.h"

struct rebuilding {
    const struct archive *archive;
    struct fetcher *fetcher;
    uint32_t bucket;
    const char *dir;
    /* If set, an entry comes from the object with most of its content, not from that of highest
     * rank. */
    bool undoes_deletions;
    uint64_t kept_idx; /* the entry to record in log.kept, or 0 */
    /* Reports uncompressed bytes, in the rebuilding thread. is_kept means that an earlier run has
     * downloaded them. */
    void (*on_progress)(void *ctx, uint64_t bytes, bool is_kept);
    void *ctx;

    /* The remaining fields are the results. With ERR_OK and ERR_CORRUPT, the log is sealed and
     * intact up to log.last. ERR_CORRUPT: no intact object has the next entry. ERR_EXISTS: there is
     * a fork. Other errors are those of the storage or the disk. */
    enum err err;
    struct archive_text problem;
    struct log_facts log;
    struct provenance provenance;
    struct buf
        dropped; /* the records that rebuild_find_dropped has found; the caller releases it */
};

/* Any thread may call it, with its own storage. It may replace the bucket's listing. */
void rebuild_log(struct rebuilding *rebuilding, struct storage *storage, const struct log *log);
/* Then, if the log ends early, collects the events that are deletions from all that is readable of
 * the later objects. It warns of each object that it can't read. */
void rebuild_find_dropped(struct rebuilding *rebuilding, struct storage *storage);
