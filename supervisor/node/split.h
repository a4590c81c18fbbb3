/* The supervisor's part in a split of the buckets (proto/split.h). The splitter owns its state, and
 * knows the node only as a split_host. */
#pragma once

#include "supervisor/node/launch.h"
#include "supervisor/node/live_files.h"
#include "supervisor/node/meta.h"
#include "supervisor/node/process.h"
#include "supervisor/node/supervisor.h"

/* All pointers are borrowed for the life of the node. */
struct split_host {
    const struct config *config;
    const struct log *log;
    struct meta *meta;
    struct supervisor *supervisor;
    struct launch *launch;
    struct live_files *files;

    void *ctx;
    bool (*is_stopping)(void *ctx);
    /* The last state that supervisor->children[number] has reported, or NULL. */
    const struct rec_bucketd_state *(*state_of)(void *ctx, unsigned number);
    /* Where messages to netd go; NULL while its link is down. */
    struct buf *(*netd_outbox)(void *ctx);
    /* Whether clients are appending. */
    bool (*has_appends)(void *ctx);
    /* Starts or ends the upload of the staged replicas. Returns whether its process still runs. */
    bool (*turn_upload)(void *ctx);
    /* Whether the switch must wait for that upload. */
    bool (*awaits_upload)(void *ctx);
    /* meta.json has switched, so the node must start again. */
    void (*on_switched)(void *ctx);
};

struct splitter;

/* The result lives as long as the process. */
struct splitter *splitter_new(const struct split_host *host);

/* Call it once the node's processes have started, after meta.json is saved. Returns when it wants
 * to be called next. */
uint64_t splitter_turn(struct splitter *split, uint64_t now_ms);

void splitter_on_plan(struct splitter *split, const struct msg_split_plan *plan, uint64_t now_ms);
/* The link to a new netd is up, and nothing has been sent on it yet. */
void splitter_on_netd(struct splitter *split, uint64_t now_ms);
/* A staged replica has lost files of its log (bucketd/watch.h). */
void splitter_on_log_replaced(struct splitter *split, uint32_t child);
/* Whether the splitter needs a newer report of netd. */
bool splitter_wants_report(const struct splitter *split);
void splitter_on_report(struct splitter *split, const struct msg_report_reply *report,
                        uint64_t now_ms);

/* Since when all events have been copied into the children; 0: they aren't. */
uint64_t splitter_copied_ms(const struct splitter *split);
/* Turns a bucket's spec into that of its staged replica. The caller closes spec->config_fd. */
void splitter_fill_spec(const struct splitter *split, uint32_t child, struct process_spec *spec);
/* For the metrics of the source NODE. */
void splitter_print_stats(const struct splitter *split, struct buf *out);
