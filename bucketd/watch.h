/* Notices that the open newest segment is no longer the file of its name, or has lost length. That
 * happens if the data directory is moved, copied back, synced or mounted over under a running node.
 * Writes to the open file still succeed then, but no later start would find them.
 *
 * The process then *gives up*: it acknowledges nothing more, and tells the supervisor how far its
 * log was durable. The sandbox keeps it from reaching the new files, so the supervisor records that
 * end in them (supervisor/node/log_end.h), and replaces the process.
 *
 * A split's staged replica also gives up if a sealed segment is missing or cut. Nobody reads those
 * before the switch, and the supervisor then has the plan cancelled. */
#pragma once

#include "bucketd/core/bucket.h"
#include "bucketd/core/log/format.h"
#include "bucketd/env_posix.h"
#include "common/layout.h"
#include "proto/child.h"

struct watch {
    /* The owner sets these five, once the bucket is open. */
    struct env_posix *env;
    const struct bucket *bucket;
    struct child *child;
    struct layout_path dir; /* the bucket's directory */
    bool is_staged;

    uint64_t due_ns; /* when the next check is due */
    /* The check that runs in a thread of the pool. */
    uv_work_t work;
    int fd;
    struct end_record end;
    bool is_suspect;
};

/* Begins a check in another thread, so that a disk that hangs doesn't stop the loop. Call it in the
 * first turn from `due_ns` on. No timer is needed, since the supervisor wakes an idle bucket. */
void watch_begin_check(struct watch *watch);
/* Checks in this thread, and gives up unless the file is in place. */
void watch_check(const struct watch *watch);
_Noreturn void watch_give_up(const struct watch *watch);
