/* Keeps what the store must hold according to its replies, in the simulator of whole nodes. Each
 * event that a client sends gets a token, its number from 1, which travels in the payload. The run
 * fails if a reply shows an event that wasn't sent to that stream or was refused, one event at two
 * versions, or two events at one version. In the end, each bank transfer must have both its events,
 * and each must build on its account's previous balance.
 *
 * The file also tracks outages, in which faults keep a replica from a quorum. Only a long outage
 * permits stale reads.
 *
 * A version is an event's number in its stream, from 0. An event's `version` is UINT64_MAX until a
 * reply has shown it, and a stream's `tokens` has 0 for each version that none has. `acknowledged`
 * is the stream's length by each node's replies to appends, which later reads at that node must
 * reach. */
#include "tests/sim/nodes/oracle.h"

#include <stdio.h>

#include "tests/sim/sched.h"

/* A replica that has seen no quorum for this long serves reads from what it has. This is the
 * default of replication.stale_after_ms. */
#define STALE_AFTER_NS (10 * SECOND)
/* A fault may strike a bucket that is still electing a leader. */
#define ELECTION_NS SECOND
/* An outage outlasts its fault by this time, for the last slow sync, the links and an election. */
#define RECOVERY_NS (5 * SECOND)

void oracle_init(struct oracle *oracle, struct trace *trace)
{
    *oracle = (struct oracle){.trace = trace};
    for (uint32_t i = 0; i < ORACLE_STREAMS; i++) {
        struct known_stream *stream = &oracle->streams[i];
        if (i < ORACLE_ORDERS)
            snprintf(stream->name, sizeof stream->name, "order-%u", i);
        else if (i < ORACLE_ORDERS + ORACLE_ACCOUNTS) /* two of them share a partition key */
            snprintf(stream->name, sizeof stream->name, "{bank%u}account-%u", i / 2, i);
        else
            snprintf(stream->name, sizeof stream->name, "probe-%u", i);
    }
}

uint64_t oracle_send(struct oracle *oracle, uint32_t stream)
{
    BUF_PUSH(struct sent, &oracle->sent, ((struct sent){.stream = stream, .version = UINT64_MAX}));
    return BUF_COUNT(struct sent, &oracle->sent);
}

struct sent *oracle_find(struct oracle *oracle, uint64_t token)
{
    return BUF_ITEMS(struct sent, &oracle->sent) + (token - 1);
}

uint64_t oracle_length(const struct oracle *oracle, uint32_t stream)
{
    return BUF_COUNT(uint64_t, &oracle->streams[stream].tokens);
}

uint64_t oracle_at(const struct oracle *oracle, uint32_t stream, uint64_t version)
{
    return version < oracle_length(oracle, stream)
               ? BUF_ITEMS(uint64_t, &oracle->streams[stream].tokens)[version]
               : 0;
}

bool oracle_see(struct oracle *oracle, uint32_t stream, uint64_t version, uint64_t token)
{
    const uint64_t count = BUF_COUNT(struct sent, &oracle->sent);
    const char *wrong = NULL;
    if (token == 0 || token > count || version >= count ||
        oracle_find(oracle, token)->stream != stream)
        wrong = "nobody has sent it there";
    else if (oracle_find(oracle, token)->is_refused)
        wrong = "it was refused";
    else if (oracle_find(oracle, token)->version != UINT64_MAX &&
             oracle_find(oracle, token)->version != version)
        wrong = "it has another version, too";
    else if (oracle_at(oracle, stream, version) != 0 && oracle_at(oracle, stream, version) != token)
        wrong = "another event has that version";
    if (wrong != NULL) {
        trace_fail(oracle->trace, "event %lu is version %lu of stream %u, but %s", token, version,
                   stream, wrong);
        return false;
    }
    struct buf *tokens = &oracle->streams[stream].tokens;
    if (version >= oracle_length(oracle, stream))
        buf_append_zeros(tokens, (version + 1) * sizeof(uint64_t) - tokens->len);
    BUF_ITEMS(uint64_t, tokens)[version] = token;
    oracle_find(oracle, token)->version = version;
    return true;
}

void oracle_acknowledge(struct oracle *oracle, uint64_t token, uint64_t version, uint32_t node)
{
    const uint32_t stream = oracle_find(oracle, token)->stream;
    uint64_t *length = &oracle->streams[stream].acknowledged[node];
    if (oracle_see(oracle, stream, version, token))
        *length = max_u64(*length, version + 1);
}

void oracle_refuse(struct oracle *oracle, uint64_t token)
{
    oracle_find(oracle, token)->is_refused = true;
    if (oracle_find(oracle, token)->version != UINT64_MAX)
        trace_fail(oracle->trace, "event %lu is refused, but was read", token);
}

/* Needs all events to be seen, and returns the number of transfers. An event's `balance` is what
 * its sender has computed, and `other` is the token of its transfer's second event. */
uint64_t oracle_check_bank(struct oracle *oracle)
{
    uint64_t events = 0;
    for (uint32_t stream = ORACLE_ORDERS; stream < ORACLE_ORDERS + ORACLE_ACCOUNTS; stream++) {
        int64_t balance = 0;
        for (uint64_t version = 0; version < oracle_length(oracle, stream); version++, events++) {
            const struct sent *sent = oracle_find(oracle, oracle_at(oracle, stream, version));
            balance += sent->amount;
            if (sent->balance != balance)
                trace_fail(oracle->trace, "version %lu of stream %u has passed over another one",
                           version, stream);
            if (oracle_find(oracle, sent->other)->version == UINT64_MAX)
                trace_fail(oracle->trace, "event %lu of a transfer is missing", sent->other);
        }
    }
    return events / 2;
}

void oracle_on_outage(struct oracle *oracle, uint32_t partition, uint32_t node, uint64_t now_ns)
{
    struct outage *outage = &oracle->outages[partition][node];
    if (now_ns >= outage->ends_ns)
        outage->begun_ns = now_ns;
    outage->ends_ns = now_ns + RECOVERY_NS;
}

bool oracle_allows_stale(const struct oracle *oracle, uint32_t partition, uint64_t now_ns)
{
    for (uint32_t node = 0; node < ORACLE_NODES_MAX; node++) {
        const struct outage *outage = &oracle->outages[partition][node];
        if (now_ns < outage->ends_ns && now_ns + ELECTION_NS >= outage->begun_ns + STALE_AFTER_NS)
            return true;
    }
    return false;
}
