/* What the parts of a simulated client share.
 *
 *   cl_netd.c       its netd: the real router and subscriptions, between links and time
 *   cl_client.c     its users: what they do in each turn, and what they make of answers
 *   cl_requests.c   the requests that they make up
 *   cl_fresh.c      how fresh their reads must be
 *   cl_delete.c     what these delete
 *   cl_subscribe.c  their subscriptions
 *   cl_worker.c     their consumer
 *   cl_positions.c  its clock, and what their appends must come behind
 *   cl_readers.c    their reads in the order of positions
 *   cl_cross.c      their transactions over several keys
 *   cl_tags.c       their tags, queries and conditions
 *   cl_finish.c     what they do when faults have ended */
#pragma once

#include "common/config.h"
#include "netd/clients/seen.h"
#include "netd/order/reader.h"
#include "netd/routing/router.h"
#include "netd/subscriptions/subscription.h"
#include "netd/transactions/coordinator.h"
#include "tests/sim/cluster/cl_client.h"
#include "tests/sim/cluster/cl_groups.h"
#include "tests/sim/cluster/cluster.h"
#include "tests/sim/cluster/model.h"

#define CL_REQUESTS_MAX 64u
#define CL_SESSIONS_MAX 3u
#define CL_NO_NODE      UINT32_MAX
#define CL_READERS      3u
#define CL_NEIGHBOUR_CALLS 8u
#define CL_CROSS_CALLS     10u
#define CL_READINGS        16u

/* What netd/netd.c joins, and the nodes that it reaches. */
struct cl_netd {
    struct config config;
    struct log log;
    struct router *router;
    struct hubs *hubs;
    struct coordinator *coordinator;
    struct order order;
    uint64_t boots;
    struct buf to_neighbour;
    uint32_t bucket;            /* the one that is simulated */
    struct buf local;           /* for the bucket of its own node */
    bool polls;                 /* its loop doesn't sleep: the router gathers appends */
    bool linked[CL_NODES_MAX];  /* there is a link to the node's bucket */
    bool reaches[CL_NODES_MAX]; /* and the router knows of it */
    uint32_t only;              /* it reaches this node alone; CL_NO_NODE: every one */
};

/* What a read must see, by its consistency. */
struct cl_demand {
    enum consistency consistency;
    uint64_t least;     /* a watermark */
    uint64_t raised_ns; /* when its node had last acknowledged more of the partition */
};

/* What a node has acknowledged to any of its users, as watermarks. It outlives the node's netd. */
struct cl_freshness {
    struct prng prng;
    uint64_t streams[MODEL_STREAMS_MAX];
    struct cl_acked {
        uint64_t last, deleted, raised_ns;
    } partitions[MODEL_STREAMS_MAX];
    bool is_strict;      /* all its reads are linearizable */
    uint32_t new_stream; /* + 1: the node has just acknowledged its first event of it; 0: none */
    uint32_t last_tx;
    uint64_t last_tx_end;
};

/* An append or a read, until its user knows the outcome. */
struct cl_request {
    struct call call; /* first */
    struct cl_client *client;
    struct session *session; /* of its user; NULL: a new one */
    uint32_t partition;
    uint64_t mode;     /* of a read: enum read_mode */
    uint64_t least;    /* of a read: its answer must know so many of the partition's events */
    struct cl_demand demand; /* of a read */
    uint64_t asked_ns;
    uint32_t stream;   /* ... about which it is */
    uint32_t tx;       /* an append's; NO_TX */
    struct buf events; /* an append's */
    struct buf guards; /* ... streams that it watches */
    struct buf acks;   /* ... an event of a group that it acknowledges */
    struct buf deletes; /* ... what it deletes */
    struct buf conditions;
    bool waits;        /* it failed, and is sent again in the next turn */
    bool is_held;      /* ... or its netd took no appends yet */
    bool unknown;      /* it may be stored, and has been sent again since */
    bool final;        /* one of the end's scans, which are never given up */
};

/* The events of a partition or a stream, in order. */
struct cl_source {
    uint32_t partition, stream; /* NO_STREAM: the whole partition */
    bool latest;                /* it began with what is new, and nothing has come yet */
    uint64_t next;              /* position of the next event: a sequence or a version */
    uint64_t known; /* latest: events that were committed when the subscription was there */
    struct cl_demand demand; /* latest: it begins behind these */
};

struct cl_subscription {
    struct cl_client *client;
    struct subscription *subscription; /* NULL: none now */
    bool of_streams;
    const struct filter *filter; /* NULL: none */
    struct cl_source sources[MODEL_STREAMS_MAX];
    uint32_t source_count;
    uint64_t cursor;    /* of the next message */
    struct buf message; /* the last one that was pushed */
    bool full;          /* its user takes nothing for a while */
};

/* It has one request at a time. */
struct cl_worker {
    struct call call; /* first */
    struct cl_client *client;
    enum cl_group group;
    struct buf key, places;
    bool asks;
    bool drains; /* the request was made when no event could come any more */
    uint64_t turns;
    uint32_t drained; /* groups that have nothing left */
};

/* An append to the second bucket. */
struct cl_neighbour_call {
    struct call call; /* first */
    struct cl_client *client;
    struct order_causes causes;
    bool is_open;
};

struct cl_positions {
    struct prng prng;
    bool are_on;
    uint64_t begin_ns;   /* at the latest */
    uint64_t started_ns; /* of its netd; 0: it is the first one */
    bool heard_home;     /* since then, the real bucket has told its `reached` */
    uint64_t told;       /* the highest position that its users were shown or acknowledged */
    uint64_t submitted;  /* see struct order_causes */
    struct cl_neighbour_call calls[CL_NEIGHBOUR_CALLS];
};

struct cl_reader {
    struct cl_client *client;
    struct order_reader reader;
    bool is_open;
    uint64_t next, left; /* the position at which it stands; the events that it still wants */
    uint64_t covered;    /* the store doesn't end before this position */
};

struct cl_readers {
    struct cl_reader list[CL_READERS];
    /* The search for the end of the store. */
    struct store_end end;
    struct order_waiter waiter;
    uint64_t acked; /* when it began; 0: there is none */
};

/* A transaction over several keys, until its user knows the outcome. */
struct cl_cross_call {
    struct cl_client *client;
    struct cross *cross; /* NULL: none */
    uint64_t asked_ns;
    bool has_tokens;
    bool waits, unknown; /* as in struct cl_request */
};

struct cl_crosses {
    struct call probe;  /* first: a close_req */
    uint64_t probed_ns; /* 0: none is under way */
    struct prng prng;
    struct cl_cross_call calls[CL_CROSS_CALLS];
};

/* A query that was answered, as the condition that nothing has come since. */
struct cl_reading {
    struct uuid key;
    struct tx_condition condition;
    bool is_used;
};

struct cl_tags {
    struct prng prng;
    struct cl_reading readings[CL_READINGS]; /* a ring */
    uint64_t reading_count;
};

enum cl_finish {
    FINISH_NOT,
    FINISH_OUTCOMES,
    FINISH_APPEND,
    FINISH_READS,
    FINISH_LOGS,
    FINISH_DONE
};

struct cl_client {
    struct cluster *cluster;
    struct model *model;
    const struct cl_workload *workload;
    uint32_t index;
    struct prng prng;
    struct prng filter_prng; /* so that filters change nothing of what else is asked */
    uint64_t turns;          /* number of the planned one */
    struct cl_netd netd;
    struct cl_request *requests[CL_REQUESTS_MAX]; /* in the order in which they were wanted */
    uint32_t request_count;
    struct session sessions[CL_SESSIONS_MAX];
    struct cl_subscription subscriptions[2]; /* to partitions, to streams */
    struct cl_freshness freshness;
    struct cl_worker worker;
    struct cl_positions positions;
    struct cl_readers readers;
    struct cl_crosses cross;
    struct cl_tags tags;
    enum cl_finish finish;
    uint32_t finish_reads;                     /* made so far */
    uint32_t finish_replica, finish_partition; /* whose log is read next */
    uint64_t finish_events;                    /* committed when it began with the logs */
};

static inline uint64_t client_now(const struct cl_client *client)
{
    return client->cluster->sched.now_ns;
}

/* --- cl_netd.c --- */
void netd_init(struct cl_client *client);
void netd_release(struct cl_client *client);
/* As a loop's time: never 0. */
uint64_t netd_now_ms(const struct cl_client *client);
void netd_submit(struct cl_client *client, struct call *call);
void netd_submit_to(struct cl_client *client, uint32_t bucket, struct call *call);
void netd_on_neighbour_frame(struct cl_client *client, struct span frame);
/* The end of a turn: what was submitted leaves. */
void netd_flush(struct cl_client *client);
/* From now on it reaches this node alone, as far as there is a link; CL_NO_NODE: all of them. */
void netd_reach(struct cl_client *client, uint32_t node);

/* --- cl_client.c --- */
/* The next turn, in place of the one that was planned. */
void client_plan_turn(struct cl_client *client, uint64_t delay_ns);
/* Another netd takes its netd's place. No request may be under way. */
void client_restart_netd(struct cl_client *client);
/* Takes the request and sends it. */
void client_send(struct cl_client *client, struct cl_request *request);

/* --- cl_requests.c --- */
/* A transaction: a new one, or an old one again. NULL: none now. */
struct cl_request *request_invent_append(struct cl_client *client);
struct cl_request *request_new_append(struct cl_client *client, const struct tx *tx,
                                      uint64_t flags);
struct tx *request_invent_tx(struct cl_client *client);
/* ... under the partition key of this stream. */
struct tx *request_invent_tx_of(struct cl_client *client, uint32_t stream);
struct tx *request_invent_small_tx(struct cl_client *client, uint32_t stream, uint32_t events_max);
/* It has no events, and watches this stream. */
struct tx *request_invent_watch(struct cl_client *client, uint32_t stream);
void request_pack_events(const struct cl_client *client, const struct tx *tx, struct buf *out);
void request_pack_guards(const struct cl_client *client, const struct tx *tx, struct buf *out);
/* NULL: none now. */
struct cl_request *request_invent_read(struct cl_client *client);
/* Of a stream, its partition, or the names of all streams. */
struct cl_request *request_invent_read_of(struct cl_client *client, uint32_t stream);
/* The names of all streams, for the sake of this one. */
struct cl_request *request_new_list(struct cl_client *client, uint32_t stream);
/* This scan of the stream's partition. */
struct cl_request *request_new_scan(struct cl_client *client, uint32_t stream,
                                    const struct msg_scan_partition_req *scan);
/* All that is committed of a partition. */
struct cl_request *request_new_log_scan(struct cl_client *client, uint32_t partition);

/* --- cl_fresh.c --- */
void freshness_init(struct cl_client *client);
void freshness_on_ack(struct cl_client *client, const struct tx *tx, uint64_t watermark);
/* For a read whose message is set: of this stream or its partition, or of an event of `tx`. */
void freshness_choose(struct cl_request *request, uint32_t stream, uint32_t tx);
enum consistency freshness_choose_start(struct cl_subscription *sub);
void freshness_check(const struct cl_request *request, const struct msg *reply);
/* An answer that comes now must meet the demand. */
bool freshness_is_owed(const struct cl_client *client, const struct cl_demand *demand,
                       bool may_be_stale);

/* --- cl_delete.c --- */
/* The one event of this transaction becomes a deletion. */
void delete_invent(struct cl_client *client, struct tx *tx, uint32_t stream);
/* Event `i` gets its marks, and may trim its stream. */
void delete_prepare_event(struct cl_client *client, struct tx *tx, uint32_t i);
void delete_pack_asks(const struct model *model, const struct tx *tx, struct buf *out);

/* --- cl_subscribe.c --- */
void subscriptions_init(struct cl_client *client);
void subscriptions_release(struct cl_client *client);
void subscriptions_turn(struct cl_client *client);
/* It ends, and all its sources begin with what is new. */
void subscription_begin_anew(struct cl_subscription *sub);
/* For struct tail_ops. */
void subscription_created(void *ctx, struct subscription *subscription, enum err err);
struct buf *subscription_push_room(void *ctx, void *owner);
/* A source that hasn't had all that is committed; NULL: none. */
const struct cl_source *subscriptions_find_behind(const struct cl_client *client);

/* --- cl_worker.c --- */
void worker_release(struct cl_client *client);
void worker_turn(struct cl_client *client);
bool worker_is_idle(const struct cl_client *client);

/* --- cl_positions.c --- */
void positions_init(struct cl_client *client);
void positions_cancel(struct cl_client *client);
void positions_turn(struct cl_client *client);
bool positions_are_idle(const struct cl_client *client);
bool positions_may_restart(const struct cl_client *client);
void positions_restart_netd(struct cl_client *client);
/* For struct router_callbacks. */
struct clock_reading positions_read_clocks(void *ctx);
/* False: appends have to wait. */
bool positions_have_room(struct cl_client *client);
/* Of an append that is submitted now. */
struct order_causes positions_causes(struct cl_client *client);
void positions_on_proposal(struct cl_client *client, uint64_t proposal);
/* A user gets this answer. */
void positions_on_answer(struct cl_client *client, const struct msg *reply);

/* --- cl_readers.c --- */
void readers_release(struct cl_client *client);
void readers_turn(struct cl_client *client);
bool readers_are_idle(const struct cl_client *client);

/* --- cl_cross.c --- */
void cross_init(struct cl_client *client);
/* What is under way gets no answer. */
void cross_on_netd_end(struct cl_client *client);
void cross_turn(struct cl_client *client);
bool cross_is_idle(const struct cl_client *client);
/* False: the consumer doesn't want such a transaction now. */
bool cross_acknowledge(struct cl_client *client, struct span acks);
/* For struct coordinator_config. */
void cross_draw_id(void *ctx, uint8_t bytes[static 16]);

/* --- cl_tags.c; in a seed without tags, nothing is added or drawn --- */
void tags_init(struct cl_client *client);
void tags_turn(struct cl_client *client);
/* First its conditions, perhaps none; then each of its events, when that is filled. */
void tags_add_conditions(struct cl_client *client, struct tx *tx, uint32_t stream);
void tags_add_to_event(struct cl_client *client, struct tx *tx, uint32_t i);
/* It differs from the original only in tags. NULL: none now. */
struct tx *tags_copy_with_others(struct cl_client *client, const struct tx *original);
void tags_pack_conditions(const struct tx *tx, struct buf *out);
/* As model_invent_filter, or with items. */
const struct filter *tags_invent_filter(struct cl_client *client, struct prng *prng);
struct cl_request *tags_invent_query(struct cl_client *client);
void tags_on_page(struct cl_request *request, const struct msg_events_reply *page);

/* --- cl_planted.c --- */
/* Bugs of the order of all events: where an append was just submitted (clock: the position before
 * that), in requests to both buckets, and in their answers. Frames are changed as below. */
void plant_in_proposal(struct cl_client *client, struct call *call, uint64_t clock);
void plant_in_order_requests(struct cl_client *client, struct span *frame, struct buf *room);
void plant_in_order_answers(const struct cl_client *client, uint32_t bucket, struct span *frame,
                            struct buf *room);
/* An append's answer is given to others, too. The frame may be another one afterwards, in `room`.
 */
void plant_in_netd(const struct cl_client *client, struct span *frame, struct buf *room);

/* --- cl_finish.c --- */
void finish_turn(struct cl_client *client);
