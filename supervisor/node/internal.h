/* The node's state, shared by node.c (life), requests.c (what operators ask for), report.c (what
 * they see), gather.c (figures), join.c and grow.c (the cluster changes), archive.c, and
 * empty_node.c (an empty node beside an archive, or beside a restored node). */
#pragma once

#include <uv.h>

#include "common/uuid.h"
#include "proto/link.h"
#include "proto/recovery_point.h"
#include "proto/turns.h"
#include "supervisor/node/control.h"
#include "supervisor/node/datadir.h"
#include "supervisor/node/helpers.h"
#include "supervisor/node/live_files.h"
#include "supervisor/node/meta.h"
#include "supervisor/node/node.h"
#include "supervisor/node/ports.h"
#include "supervisor/node/process.h"
#include "supervisor/node/shelves.h"
#include "supervisor/node/split.h"
#include "supervisor/node/supervisor.h"

struct node;

/* What it answers to stats_req. */
struct child_stats {
    /* Of the last answer, by the child's kind; zeroed: none yet. */
    struct rec_bucketd_state bucket;
    struct rec_netd_state netd;
    struct buf text;                /* "name value\n" lines of the last answer; empty: none yet */
    uint64_t answered_ms;           /* when it came */
    uint64_t asked_id, answered_id; /* the last request and the last answer */
    uint64_t rated_ms;              /* when the rates were last worked out */
    uint64_t appends, reads;        /* as they were then */
    uint64_t appends_per_ks, reads_per_ks; /* in 1,000 s */
};

struct node_child {
    struct node *node;
    unsigned number;         /* in supervisor.children */
    struct process *process; /* NULL: none runs */
    struct link *link;       /* NULL: lost, or let go */
    bool link_up;
    bool alone;      /* its process was started as a bucket's only copy, without a list of nodes */
    bool comes;      /* a new copy that isn't up to date yet: the node is ready without it */
    struct msg_working working; /* its last report */
    char link_path[IPC_PATH_LEN_MAX + 1];
    struct child_stats stats;
    uint64_t archived_ms;    /* its entries up to then are in the archive; 0: it doesn't lead */
    uint64_t gone_idx;       /* the archive has confirmed the erasures up to here ... */
    uint64_t erasing_ms;     /* ... and later ones have waited since then; 0: none does */
    uint64_t final_position; /* of its last event when the node stopped; UINT64_MAX: unknown */
};

/* Operators who wait for netd's report, or for all figures. */
#define REPORTS_MAX 16u
struct awaited_report {
    uint64_t token; /* the control socket's; 0: free */
    uint64_t req_id;
    uint64_t until_ms;
    bool is_for_archive; /* it wants an archive_reply */
};

/* What archived has reported last. */
struct archive_report {
    struct buf buckets, error, stats, checks;
    enum archive_prefix prefix;
    struct buf advice; /* for an empty node whose archive names other members; ends with a NUL */
};

/* What the node knows of the whole cluster's archive. */
struct archive_health {
    struct recovery_point point;
    uint64_t cluster_asked_ms, position_asked_ms; /* netd, by anybody */
    uint64_t peer;                                /* see archive_find_peer */
    struct buf peer_checks;
    bool storages_differ;         /* among the nodes, so that no erasure is confirmed */
    uint64_t peak_bytes, peak_ms; /* the largest backlog since there was none, and when */
};

/* A stop of this node, and those of others. */
struct archive_stopping {
    struct rec_archive_stop status; /* as archived has reported it last */
    bool is_late;                   /* archived has run out of time */
    uint64_t last_req_id;           /* the stats_req that the buckets got before they stopped */
    uint64_t wanted_position, wanted_until_ms; /* by another node */
};

/* What the archived that uploads the children has reported last. */
struct staged_upload {
    uint64_t generation; /* for which it runs; 0: none runs */
    struct buf buckets, error;
    uint64_t reported_ms;
};

/* A reload that an operator has asked for. */
struct reload {
    bool is_wanted;      /* a request waits for its trial */
    bool has_passed;     /* the stopping node executes `program` */
    const char *program; /* that of the last trial */
    uv_process_t *trial; /* NULL: none runs */
    int output_fd;       /* a file in memory with the trial's output */
    uint64_t until_ms;   /* the trial is killed then */
    uint64_t token;      /* the control socket's, if a command waits; else 0 */
    struct buf refusal;  /* why the last request failed; empty: it didn't */
};

/* The join of an empty node. */
struct node_join {
    uint64_t directory; /* the number of its new data directory; 0: none is drawn yet */
    struct buf why;     /* why it still waits */
};

struct node {
    struct config *config;
    struct launch launch;
    struct log log;
    uv_loop_t loop;
    struct turns turns;
    uv_timer_t stats_timer;
    uv_signal_t signals[4];
    struct datadir *datadir;
    struct meta *meta;
    uint64_t meta_save_ms; /* not before: the last try failed */
    uint64_t ask_peer_ms;  /* an empty node's next roll call of its only peer */
    bool joins;            /* the directory is empty, and the cluster must admit the node */
    bool claim_untold;     /* netd doesn't know the directory's number yet */
    struct program netd, bucketd;
    int open_config_fd;           /* without secrets: those are netd's alone */
    unsigned sharers;             /* of the caches: the buckets that this node is to hold */
    uint64_t assured_cache_bytes; /* see allowance_fit_caches */
    struct shelves shelves;
    struct ports ports;
    uint64_t boot;
    uint64_t age_ms; /* when this node started, ms since the epoch */
    uint64_t started_ms;
    uint64_t stats_req_id;
    uint64_t stats_asked_ms; /* the children, for their counters */
    unsigned looked_at;      /* the child that was looked at last */
    uint64_t looked_ms;      /* when an operator last asked for the status; 0: never */
    uint64_t stop_ms;        /* when a stop was last asked for; 0: never */
    uint64_t stop_due_ms;    /* until then a stop waits for archived; 0: none does */
    uint64_t held_ms;        /* when a reload began to hold signals back; 0: not yet */
    bool reloads;            /* after the stop, the process starts again */
    bool is_started;         /* its processes are; an empty node first asks for the archive */
    struct buf told_note; /* the note as netd has it */
    struct archive_report archive;
    struct archive_health archive_health;
    struct archive_stopping archive_stopping;
    struct roll_call *roll_call; /* supervisor/node/roll_call.h; NULL: none */
    struct node_join join;
    struct splitter *splitter;
    struct staged_upload staged_upload;
    struct live_files live_files;
    struct reload reload;
    struct supervisor supervisor;
    struct node_child *children;
    struct control *control;
    struct helper *helpers[HELPER_KINDS]; /* NULL: none */
    struct awaited_report reports[REPORTS_MAX], gathered[REPORTS_MAX];
    uint64_t report_req_id;
    uint64_t position_req_id; /* the last one that asked for the position */
};

static inline uint64_t node_now_ms(void)
{
    return uv_hrtime() / 1000000;
}

/* --- life.c --- */
/* A second call kills. */
void life_stop(struct node *node, uint64_t now_ms);
/* Kills the processes, and restarts with the same programs and settings (launch.h). */
void life_reload(struct node *node, const char *reason);
/* A signal that comes while the supervisor starts again waits for its handler. */
void life_hold_signals(bool holds);
/* Does what is due, which may be the end of the process. Returns when it wants to be called next.
 */
uint64_t life_turn(struct node *node, uint64_t now_ms);

/* --- reload.c --- */
/* Asks for a start with the installed programs and the present settings, if those pass a trial. */
void reload_ask(struct node *node);
/* The same for a command. False: control_answer follows. */
bool reload_answer(struct node *node, uint64_t token, struct buf *answer);
/* Returns when it wants to be called next. */
uint64_t reload_turn(struct node *node, uint64_t now_ms);
/* Packs a report_problem record if the last request was refused. */
void reload_pack_note(const struct node *node, struct buf *notes);

/* --- archive_stop.c --- */
void archive_stop_on_report(struct node *node, const struct msg_archive_req *report);
void archive_stop_on_wanted(struct node *node, uint64_t position);
/* The cut that another node's stop waits for; 0: none. */
uint64_t archive_stop_wanted(const struct node *node);
bool archive_stop_is_asked(const struct node *node);
/* In the node's logs. UINT64_MAX: a bucket hasn't answered this stats_req. */
uint64_t archive_last_position(const struct node *node, uint64_t req_id);
/* Just before the processes are told to stop. */
void archive_stop_ask_last(struct node *node);
void archive_stop_on_stats(const struct node *node, struct node_child *child);
/* When they have ended: logs whether the archive is complete, and tells the operators if not. */
void archive_stop_conclude(struct node *node);

/* --- archive.c --- */
/* The recovery point needs a newer one of these. */
bool archive_wants_position(const struct node *node);
bool archive_wants_cluster(const struct node *node);
void archive_on_cluster(struct node *node, const struct msg_cluster_reply *cluster);
void archive_on_report(struct node *node, const struct msg_archive_req *report);
void archive_on_stats(struct node *node, struct node_child *child);
/* Finds a bucket in a list of shipped_bucket records. A missing one has uploaded nothing. */
struct rec_shipped_bucket archive_find_shipped(struct span buckets, uint32_t bucket);
/* Estimates how much of a log the archive lacks. */
uint64_t archive_pending_bytes(const struct rec_bucketd_state *state,
                               const struct rec_shipped_bucket *shipped);
/* Packs the archive_point of a child that leads. Counters older than req_id give no idx. */
void archive_pack_point(const struct node *node, unsigned number, uint64_t req_id, struct buf *out);
/* The points are those of the buckets that have answered this stats_req. */
void archive_answer(const struct node *node, uint64_t req_id, struct buf *answer);
/* Returns the note's fields about the archive. Its lists are built in the two empty buffers. */
struct rec_gossip_note archive_describe(const struct node *node, struct buf *buckets,
                                        struct buf *stop);
/* No bucket of this node has ever stored an event. */
bool archive_is_empty(const struct node *node);
/* For the metrics of the source ARCHIVE. Returns the recovery point, as wall time in ms; 0: there
 * is none. */
uint64_t archive_print_stats(const struct node *node, struct buf *out);

/* --- note.c --- */

/* Packs one gossip_note. */
void note_pack(const struct node *node, struct buf *out);
/* Tells netd the note, if it has changed. */
void note_tell(struct node *node);

/* --- archive_next.c --- */
/* Starts or ends the archived that uploads the children of a split. Returns whether its process
 * still runs. This and archive_next_is_awaited are a split_host's callbacks: `ctx` is the node. */
bool archive_next_turn(void *ctx);
void archive_next_answer(struct node *node, const struct msg_archive_req *request,
                         struct buf *answer);
/* The switch must wait for that process. */
bool archive_next_is_awaited(void *ctx);
/* Why its uploads fail; empty: they don't. */
static inline struct span archive_next_error(const struct node *node)
{
    return buf_span(&node->staged_upload.error);
}

/* --- empty_node.c --- */
/* Takes the first decision for an empty directory, and sets node->meta and node->joins. It may
 * run the event loop for a roll call, so call it before anything else is started. */
enum err empty_node_open(struct node *node, struct buf *error);
/* Decides what becomes of an unborn node. True: the node's processes may start, with their buckets
 * unless it is still unborn. */
bool empty_node_turn(struct node *node, uint64_t now_ms);
/* netd has sent its state. */
void empty_node_on_peers(struct node *node);
/* netd has refused a peer's hello for its settings. */
void empty_node_on_refused(struct node *node, const struct msg_peer_hello *hello);
/* Warns if nothing would keep this node from bootstrapping beside its cluster. */
void empty_node_pack_note(const struct node *node, struct buf *notes);
/* Why an unborn node isn't ready; it names nothing that is private. */
const char *empty_node_waits_for(const struct node *node);
void empty_node_answer_reload(struct node *node, const struct msg_reload_req *request,
                              struct buf *answer);

/* --- requests.c: what operators ask for --- */
bool requests_answer(void *ctx, const struct msg *request, uint64_t token, struct buf *answer);
void requests_on_inquiry(struct node *node, const struct msg_inquiry_req *inquiry);
void requests_on_report(struct node *node, const struct msg_report_reply *report);
void requests_on_change(struct node *node, const struct msg_change_reply *change);
void requests_on_position(struct node *node, const struct msg_position_reply *position);
/* Asks netd for what the recovery point needs, unless somebody has just done so, and for what a
 * split needs. */
void requests_refresh_archive(struct node *node);
/* Those who have waited until now get an error. */
void requests_expire(struct node *node, uint64_t now_ms);

/* --- report.c --- */
void report_on_stats(struct node_child *child, const struct msg_stats_reply *reply,
                     uint64_t now_ms);
/* The child ended: what it said no longer holds. */
void report_forget(struct node_child *child);
/* The answer to `sierradb status`. */
void report_status(const struct node *node, struct buf *answer);
/* The node waits for nothing. */
bool report_is_ready(const struct node *node);
/* Appends report_problem records of what netd can't see, and returns their number. */
unsigned report_hidden_faults(const struct node *node, struct buf *problems);
/* Appends a report_problem record if a restore has begun a later generation in the node's archive,
 * and returns their number. A *recent* restore, at most a day before the node's start, is a
 * problem. An older one is a note, so that a forgotten drill doesn't hold up a rolling upgrade. */
unsigned report_pack_rival(const struct node *node, bool is_recent, struct buf *list);
/* The memory of a child. A bucket's includes its read cache, and netd's includes none. */
uint64_t report_memory_of(const struct node *node, unsigned number);

/* Which of the node's read caches belongs to this child, a bucket. */
static inline unsigned node_shelf_of(const struct node *node, unsigned number)
{
    return node->config->bucket.ids_count > 0 ? number - 1
                                              : node->supervisor.children[number].index;
}

/* --- gather.c --- */
/* Asks all processes that do their work for their counters. */
void gather_ask(struct node *node, uint64_t now_ms);
/* The same for one of them. */
void gather_ask_child(struct node *node, unsigned number);
/* Once a second: sees what those do that owe an answer. Where they are many, each has its turn
 * later and is given more time. */
void gather_look(struct node *node);
/* Somebody wants all figures; control_answer follows. False: too many want them. */
bool gather_begin(struct node *node, uint64_t token, bool is_for_archive);
/* Answers those whose figures are there, or late. Returns when it wants to be called next. */
uint64_t gather_turn(struct node *node, uint64_t now_ms);

/* --- join.c --- */
/* Packs the join_req that netd is to send while node->joins. */
void join_pack_request(struct node *node, struct buf *out);
/* A final reply restarts the node as a member, or stops it with exit code 1. */
void join_on_reply(struct node *node, const struct msg_join_reply *reply);
/* A random number for a data directory. */
uint64_t join_new_directory(void);

/* --- shares.c --- */
struct msg_shares shares_of(const struct node *node);
/* Notes a bucket's report, and tells the new shares to those that work. */
void shares_on_working(struct node_child *child, struct msg_working working);

/* --- grow.c --- */
/* Writes the buckets that the node starts with, and returns how many. */
unsigned grow_find_buckets(struct node *node, uint32_t *ret_buckets);
/* For a cluster without a list: logs what this node holds, and warns if buckets are few. */
void grow_log_placement(const struct node *node);
/* `cluster add` on a node that began alone: secret, list and port. *error says why it can't. */
enum err grow_open(struct node *node, struct buf *error);
/* What netd says: nodes, hold. */
void grow_on_message(struct node *node, const struct msg *msg);
/* The process of a bucket has ended, and its copy is gone. */
void grow_on_released(struct node *node, uint32_t bucket);
/* The one that meta.json has on the disk. */
void grow_tell_format(const struct node_child *child);
/* Writes meta.json if it has changed, and makes replicas of buckets that run alone. */
void grow_turn(struct node *node, uint64_t now_ms);
