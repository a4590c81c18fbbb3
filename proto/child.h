/* The child's side of the supervisor link, the same for bucketd and netd: hello, introductions,
 * statistics, stop. A child ends when its supervisor does (PR_SET_PDEATHSIG, and the loss of
 * this link). */
#pragma once

#include "common/config.h"
#include "proto/child_args.h"
#include "proto/link.h"

struct child;

/* Exit status of a child that wants to be started again at once: nothing went wrong. */
#define CHILD_EXIT_AGAIN 75

struct child_callbacks {
    void *ctx;
    /* Make this link's listening socket; the supervisor is told the result. */
    enum err (*on_link_listen)(void *ctx, uint64_t link, uint64_t peer_index, uint64_t peer_boot,
                               const char *path);
    void (*on_link_dial)(void *ctx, uint64_t link, uint64_t peer_index, uint64_t peer_boot,
                         const char *path);
    /* netd; may be NULL */
    void (*on_bucket_state)(void *ctx, uint64_t bucket, enum bucket_state state, bool held);
    /* nodes, cluster_open, change_req, split_stored */
    void (*on_growth)(void *ctx, const struct msg *msg);
    /* node_note, position_req, stop_intake */
    void (*on_archive)(void *ctx, const struct msg *msg);
    void (*on_inquiry_reply)(void *ctx, const struct msg_inquiry_reply *reply);
    void (*on_bucket_ended)(void *ctx, uint64_t bucket, uint64_t boot);
    void (*on_format_raised)(void *ctx, uint64_t format);
    void (*on_node_memory)(void *ctx, uint64_t bytes);
    /* bucketd; may be NULL */
    void (*on_damage_found)(void *ctx, uint64_t segment);
    void (*on_shelf_limit)(void *ctx, uint64_t bytes);
    void (*on_shares)(void *ctx, const struct msg_shares *shares);
    /* Fills in all but req_id; views must live until the next call. */
    void (*on_report)(void *ctx, struct msg_report_reply *ret_report);
    /* Finish what is in flight, then child_bye. */
    void (*on_stop)(void *ctx, uint64_t deadline_ms);
    /* Appends the two parts of a stats_reply. */
    void (*on_stats)(void *ctx, struct buf *text, struct buf *state);
};

/* First thing in main, before any thread: closes inherited descriptors but 0, 1, 2,
 * the config's and those behind it, dies with the parent, ignores signals that would end it (the
 * supervisor says stop over the link), parses argv, reads the configuration and sets up the log.
 * Exits with a message where something is wrong: nobody but the supervisor starts a child. */
void child_init(int argc, char **argv, const char *proc, struct child_args *ret_args,
                struct config *ret_config, struct log *ret_log);
/* Opens the link to the supervisor and says hello when it is up. */
enum err child_open(uv_loop_t *loop, const struct child_args *args, const struct log *log,
                    const struct child_callbacks *callbacks, struct child **ret_child);
/* The supervisor said hello: it knows that this process lives. */
bool child_is_up(const struct child *child);
void child_ready(struct child *child, uint64_t recovery_us);
/* From now on an empty directory of this bucket is a lost log: the supervisor writes that down. */
void child_log_begun(struct child *child);
/* Sends bye, and _exit(0) when the supervisor has read it. */
void child_bye(struct child *child);
/* The bucket's copy is gone: says so, and ends as with child_bye. */
void child_released(struct child *child);
/* Where further messages for the supervisor are packed. */
struct buf *child_outbox(struct child *child);
/* End of a turn. */
void child_flush(struct child *child);
