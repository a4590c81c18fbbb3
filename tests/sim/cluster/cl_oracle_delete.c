/* Checks what the replies of simulated replicas show of deletions. An erasure removes the content
 * of events, and a trim drops a stream's oldest ones. A replica that has committed an erasure never
 * shows the content, and none shows an event without its content ("emptied") that nobody has
 * deleted. All replies agree on what a deletion has deleted, and retention by age trims no event
 * early. Where streams begin is judged with the reads (cl_oracle_read.c).
 *
 * Times such as `erased_at` are watermarks: counts of a partition's committed events. Each event
 * keeps the highest watermark at which it was seen intact (`whole_at`) and the lowest at which it
 * was seen emptied. A deletion is itself an event, whose metadata is called its report.
 *
 * The model is the simulator's record of the log, and `known` is how much of a partition it has
 * seen without a gap. A `tx` is one append, and an "ask" one deletion that it requests. A tx that
 * `deletes` is a deletion, one `by_rule` was made by a retention policy, and one that is `placed`
 * was seen in the log. An event is `doubtful` if a history that was lost may have deleted it. */
#include <stdlib.h>
#include <string.h>

#include "bucketd/core/bucket_internal.h"
#include "tests/sim/cluster/cl_internal.h"
#include "tests/sim/cluster/cl_oracle.h"

static void judge_shown(struct oracle *oracle, const struct tx *tx, uint32_t i);
static void judge_report(struct oracle *oracle, const struct tx *tx);
static void judge_age(struct oracle *oracle, const struct tx *tx);

/* Records that a reply of `node` shows event i of `tx`. That node had committed `low` events of the
 * partition before. */
void oracle_delete_see(struct oracle *oracle, uint32_t node, const struct rec_stored_event *event,
                       struct tx *tx, uint32_t i, uint64_t low)
{
    struct tx_event *sent = &tx->events[i];
    uint64_t committed = oracle->partitions[tx->partition].committed;
    if (tx->deletes) {
        if (tx->report.len == 0)
            buf_append_span(&tx->report, event->metadata);
        if (!span_equal(buf_span(&tx->report), event->metadata))
            oracle_fail(oracle, "deletions", "node %u shows other metadata of tx %u than before",
                        node, tx->index);
        return;
    }
    if (oracle->cluster->crippled)
        return;
    oracle->totals.emptied += is_emptied(event);
    if (is_emptied(event) && committed < sent->emptied_at) {
        sent->emptied_at = committed;
        sent->emptied_node = node;
    } else if (!is_emptied(event) && low > sent->whole_at) {
        sent->whole_at = low;
        sent->whole_node = node;
    }
    judge_shown(oracle, tx, i);
}

void oracle_delete_answered(struct oracle *oracle, const struct oracle_op *op,
                            const struct msg_append_reply *reply)
{
    struct tx *tx = oracle->model.txs[op->tx];
    oracle->totals.deletions += tx->deleted_told == NEVER;
    if (tx->deleted_told != NEVER && tx->deleted_told != reply->deleted)
        oracle_fail(oracle, "deletions",
                    "node %u: tx %u has deleted %lu events here, %lu elsewhere", op->node, op->tx,
                    reply->deleted, tx->deleted_told);
    tx->deleted_told = reply->deleted;
    oracle_delete_judge_count(oracle, tx);
}

bool oracle_may_be_deleted(const struct oracle *oracle, uint32_t partition, uint32_t stream,
                           uint64_t position)
{
    const struct model *model = &oracle->model;
    uint64_t known = model->partitions[partition].known;
    if (!has_deletions(oracle))
        return false;
    if (known < oracle->partitions[partition].committed ||
        position >= (stream == NO_STREAM ? known : model_stream_known(model, stream)))
        return true;
    return event_is_deleted(stream == NO_STREAM ? model_event_at(model, partition, position)
                                                : model_stream_event(model, stream, position),
                            known);
}

void oracle_delete_judge_all(struct oracle *oracle)
{
    const struct model *model = &oracle->model;
    for (uint32_t i = 0; i < model->tx_count && !oracle_failed(oracle); i++) {
        const struct tx *tx = model->txs[i];
        for (uint32_t k = 0; k < tx->count; k++)
            judge_shown(oracle, tx, k);
        if (tx->deletes && tx->placed) {
            oracle_delete_judge_count(oracle, tx);
            judge_report(oracle, tx);
        }
        if (tx->by_rule && tx->placed)
            judge_age(oracle, tx);
    }
}

/* Compares the number of deleted events by the model with the number that a reply has told. NEVER
 * means unknown. */
void oracle_delete_judge_count(struct oracle *oracle, const struct tx *tx)
{
    if (tx->deleted != NEVER && tx->deleted_told != NEVER && tx->deleted != tx->deleted_told)
        oracle_fail(oracle, "deletions", "tx %u, p%u seq %lu has deleted %lu events; told were %lu",
                    tx->index, tx->partition, tx->first_seq, tx->deleted, tx->deleted_told);
}

uint64_t oracle_delete_reported_idx(const struct tx *tx)
{
    static const char head[] = "{\"entry\":";
    if (tx->report.len < sizeof head || memcmp(tx->report.ptr, head, sizeof head - 1) != 0 ||
        tx->report.ptr[tx->report.len - 1] != '}')
        return 0;
    return strtoull((const char *)tx->report.ptr + sizeof head - 1, NULL, 10);
}

/* --- answers --- */

/* Compares how the event was shown with its deletion, as far as the log is known. */
static void judge_shown(struct oracle *oracle, const struct tx *tx, uint32_t i)
{
    const struct tx_event *event = &tx->events[i];
    if (event->whole_at >= event->erased_at)
        oracle_fail(oracle, "erased",
                    "node %u shows the content of p%u seq %lu at the watermark %lu; seq %lu has "
                    "erased it",
                    event->whole_node, tx->partition, tx->first_seq + i, event->whole_at,
                    event->erased_at - 1);
    if (event->emptied_at <= oracle->model.partitions[tx->partition].known &&
        !event_is_deleted(event, event->emptied_at) && !event->doubtful)
        oracle_fail(oracle, "not deleted",
                    "node %u shows p%u seq %lu without content; none of the %lu committed events "
                    "deletes it",
                    event->emptied_node, tx->partition, tx->first_seq + i, event->emptied_at);
}

/* A deletion's metadata must name its log entry, and the stream's first version afterwards. A
 * partition's `marks` pair its count of committed events with the committed log index, so two of
 * them bound the entry's index. */
static void judge_report(struct oracle *oracle, const struct tx *tx)
{
    const struct oracle_partition *p = &oracle->partitions[tx->partition];
    const struct tx_ask *ask = BUF_ITEMS(struct tx_ask, &tx->asks);
    uint64_t at = 0;
    while (p->marks[at].count <= tx->first_seq)
        at++;
    uint64_t idx = oracle_delete_reported_idx(tx);
    bool right = idx > (at > 0 ? p->marks[at - 1].idx : 0) && idx <= p->marks[at].idx;
    if (ask->kind != DELETION_EVENTS) {
        struct buf first = {0};
        buf_printf(&first, "\"first\":%lu%c",
                   model_stream_first(&oracle->model, ask->stream, tx->first_seq + 1),
                   ask->kind == DELETION_STREAM ? ',' : '}');
        right = right && memmem(tx->report.ptr, tx->report.len, first.ptr, first.len) != NULL;
        buf_release(&first);
    }
    if (!right)
        oracle_fail(oracle, "deletions", "tx %u, committed with idx %lu, has the metadata %.*s",
                    tx->index, p->marks[at].idx, (int)tx->report.len, (const char *)tx->report.ptr);
}

/* --- rules by age --- */

/* Retention must trim no event that is younger than its policy says, whatever the wall clocks say.
 * Monotonic clocks that jump or run fast make an event seem older, and that much is allowed. The
 * youngest trimmed event is no older than the first arrival of its append (`came_ns`). */
static void judge_age(struct oracle *oracle, const struct tx *tx)
{
    const struct model *model = &oracle->model;
    for (size_t i = 0; i < BUF_COUNT(struct tx_ask, &tx->asks); i++) {
        const struct tx_ask *ask = &BUF_ITEMS(struct tx_ask, &tx->asks)[i];
        uint64_t came_ns = UINT64_MAX;
        if (ask->number <= model_stream_count(model, ask->stream, tx->first_seq)) {
            const struct tx_event *last = model_stream_event(model, ask->stream, ask->number - 1);
            came_ns = oracle_tx_of(oracle, model_find_tx(model, &last->id)->index)->came_ns;
        }
        uint64_t age_ms = model_rule_of(model, ask->stream)->age_ms;
        const struct cluster *cluster = oracle->cluster;
        const uint64_t drift_ppm = cl_has(cluster, CL_CLOCK) ? cluster->swarm.drift_ppm_max : 0;
        const uint64_t early_ms = (cluster->jumped_ns + (age_ms * drift_ppm) + MS - 1) / MS;
        if (NODE_EPOCH_MS + came_ns / MS + age_ms > tx->events[0].timestamp_ms + early_ms)
            oracle_fail(oracle, "age", "p%u seq %lu trims %s to %lu; that came at %lu ms",
                        tx->partition, tx->first_seq, model->streams[ask->stream].name, ask->number,
                        came_ns / MS);
    }
}
