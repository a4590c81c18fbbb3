/* Clients of a simulated cluster, as the world sees them. Each is a netd, with the real router and
 * subscriptions, and its users: they append, read, and follow partitions and streams. */
#pragma once

#include "bucketd/core/bucket.h"
#include "tests/sim/prng.h"

struct cluster;
struct cl_client;
struct cl_swarm;
struct model;

/* Transactions over several keys. */
struct cl_cross_workload {
    uint64_t chance;           /* of each request of a turn, to bring one along */
    uint32_t window;           /* in flight */
    uint64_t neighbour_chance; /* of a key, to be in the second bucket */
    uint64_t watch_chance;     /* ... to be only watched */
    uint64_t allowance_ms;     /* 0: netd's own */
    uint64_t stuck_chance;     /* of a hold of the second bucket, to stay for seconds */
    uint64_t away_chance;      /* of what that receives, to find it away for a second or so */
};
/* An append's `connection` is below this. That of a transaction is its index plus this. */
#define CL_CROSS_CONNECTIONS 4U

struct cl_tags_workload {
    uint64_t count;            /* of different tags */
    bool collide;              /* their terms have 8 bits */
    uint64_t event_chance;     /* of an event, to have some */
    uint64_t condition_chance; /* of a transaction, to have one without a query before it */
    uint64_t query_chance;     /* of each request of a turn, to bring one along */
};

/* What clients do in a seed. Chances are in a million. */
struct cl_workload {
    uint32_t streams, partitions_used, tx_events_max, payload_max;
    uint32_t window, batch; /* requests in flight; those sent at once */
    uint32_t sessions;
    uint64_t think_ns, idle_ns_max, idle_chance;
    uint32_t append_weight, get_weight, scan_weight, number_weight;
    uint64_t multi_chance, big_chance, exact_chance, wrong_chance, given_chance, repeat_chance,
        copy_chance, invalid_chance;
    uint64_t guard_chance;    /* of a transaction, to watch streams */
    uint64_t outdated_chance; /* of a watched stream's length, to be remembered from before */
    uint64_t strong_chance;
    uint64_t new_session_chance; /* of a read that needs nothing in particular */
    uint64_t alone_chance;       /* of a turn, to begin with only one replica in reach */
    uint64_t follow_chance;      /* of a partition or stream, to be in a subscription */
    uint64_t move_mean_ns;       /* until a subscription is ended and begun anew; 0: never */
    uint64_t patience_ns;        /* for an answer */
    bool groups;                 /* each client has a consumer */
    uint64_t delete_chance;      /* of an append, to be a deletion; 0: there are none */
    uint64_t erase_chance;       /* of a deletion, to erase */
    uint64_t trim_chance;        /* of an event, to trim its stream */
    struct cl_cross_workload cross;
    struct cl_tags_workload tags;
};
/* Before it, the swarm's config, clients, storms and ops are drawn. */
void cl_workload_draw(struct cl_workload *workload, const struct cl_swarm *swarm,
                      struct prng *prng);
void cl_workload_print(const struct cl_workload *workload, struct buf *out);
/* Few keys, few names: streams of one transaction, and one name under two keys. */
void cl_workload_add_streams(struct model *model, const struct cl_swarm *swarm, struct prng *prng);

/* Client `index` (its netd lives on node index % nodes: it shares that node's network, but has no
 * process that ends). All links are down at first. */
struct cl_client *cl_client_new(struct cluster *cluster, uint32_t index);
void cl_client_free(struct cl_client *client);
/* The link to this node's bucket works from now on. */
void cl_client_on_link_up(struct cl_client *client, uint32_t node);
/* It is gone. What was under way is lost, in both directions; requests that arrived may have had
 * their effect. */
void cl_client_on_link_lost(struct cl_client *client, uint32_t node);
/* Messages from this node's bucket arrive (valid during the call). */
void cl_client_on_frame(struct cl_client *client, uint32_t node, struct span frame);
/* Faults have ended (cluster->phase is CL_END): come to an end. No new work but what the final
 * checks want: every unknown outcome is resolved, one more append is made, every replica's log is
 * read. */
void cl_client_finish(struct cl_client *client);
/* ... and all of that is done, and nothing is owed. */
bool cl_client_idle(const struct cl_client *client);
/* For the failure's text when it doesn't become idle in time: what it waits for. */
void cl_client_describe(const struct cl_client *client, struct buf *out);
