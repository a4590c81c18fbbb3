/* The oracle of the simulator of whole nodes records each event that a client has sent, by a unique
 * token in its payload, and what replies have told of it. Replies that contradict each other fail
 * the run. */
#pragma once

#include "common/buf.h"
#include "tests/sim/trace.h"

#define ORACLE_NODES_MAX  6U
#define ORACLE_PARTITIONS 8U
/* Orders come first, then accounts, then the streams of probes, then two hot ones. */
#define ORACLE_ORDERS   6U
#define ORACLE_ACCOUNTS 6U
#define ORACLE_PROBES   12U
#define ORACLE_STREAMS  (ORACLE_ORDERS + ORACLE_ACCOUNTS + ORACLE_PROBES + 2)

struct sent {
    uint32_t stream;
    uint64_t version; /* UINT64_MAX: nobody has seen it */
    bool is_refused;
    uint64_t other;          /* the token of the other event of its transfer; 0: none */
    int64_t amount, balance; /* the event's change to its account, and the balance after it */
    /* The rest concerns the consumer group. */
    bool is_handled;          /* a consumer has sent XACK for the event */
    uint64_t acknowledged_ns; /* when the XACK got its reply; 0: it got none */
};

struct known_stream {
    char name[24];
    struct buf tokens;                       /* uint64_t by version; 0: not seen yet */
    uint64_t acknowledged[ORACLE_NODES_MAX]; /* the stream length that each node has acknowledged */
};

/* Faults have kept a replica from a quorum, with no break that was long enough to recover. */
struct outage {
    uint64_t begun_ns, ends_ns;
};

struct oracle {
    struct trace *trace;
    struct buf sent; /* struct sent, by token - 1 */
    struct known_stream streams[ORACLE_STREAMS];
    struct outage outages[ORACLE_PARTITIONS][ORACLE_NODES_MAX]; /* the last on each node */
};

void oracle_init(struct oracle *oracle, struct trace *trace);
/* Records a new event that is about to be sent, and returns its token. */
uint64_t oracle_send(struct oracle *oracle, uint32_t stream);
/* The result is valid until the next oracle_send. */
struct sent *oracle_find(struct oracle *oracle, uint64_t token);
/* The token at this version; 0: not seen yet. */
uint64_t oracle_at(const struct oracle *oracle, uint32_t stream, uint64_t version);
/* Returns the stream's length, as far as any client has seen it. */
uint64_t oracle_length(const struct oracle *oracle, uint32_t stream);

/* Records that a reply shows the event at this version. Returns false if that fails the run. */
bool oracle_see(struct oracle *oracle, uint32_t stream, uint64_t version, uint64_t token);
void oracle_acknowledge(struct oracle *oracle, uint64_t token, uint64_t version, uint32_t node);
void oracle_refuse(struct oracle *oracle, uint64_t token);
/* Faults keep the node's replica of this partition from a quorum now. */
void oracle_on_outage(struct oracle *oracle, uint32_t partition, uint32_t node, uint64_t now_ns);
/* Tells whether an outage has lasted so long that the manual allows stale reads of the
 * partition. */
bool oracle_allows_stale(const struct oracle *oracle, uint32_t partition, uint64_t now_ns);
/* Call this when all events were seen. It checks that transfers are atomic, and that each has built
 * on the balance before it. Returns their number. */
uint64_t oracle_check_bank(struct oracle *oracle);
