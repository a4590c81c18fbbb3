/* Reads: each answer is a slice of the committed prefix below its watermark, which is neither
 * ahead of what the node has committed nor older than the request may see. Followers: every event
 * from their watermark on, once, in order. */
#include "tests/sim/cluster/cl_oracle.h"

#include "bucketd/core/index/format.h"
#include "common/assert.h"

static void restore_omitted(const struct model *model, uint64_t omit,
                            struct rec_stored_event *event);
static bool tells_all(const struct oracle *oracle, const struct oracle_op *op,
                      const struct msg_events_reply *reply);
static bool check_watermark(struct oracle *oracle, const struct oracle_op *op, uint64_t watermark,
                            bool stale, bool whole);
static void check_fresh(struct oracle *oracle, const struct oracle_op *op, uint64_t watermark);
static void check_get(struct oracle *oracle, const struct oracle_op *op, uint64_t count,
                      const struct rec_stored_event *event);
static void cover(struct oracle *oracle, const struct oracle_op *op, uint64_t first,
                  uint64_t count);
static void keep(struct oracle *oracle, struct oracle_read *read);
static void judge(struct oracle *oracle, const struct oracle_read *read);
static void judge_passed_over(struct oracle *oracle, const struct oracle_read *read,
                              uint64_t there);
static void judge_begin(struct oracle *oracle, const struct oracle_read *read);
static void judge_scan(struct oracle *oracle, const struct oracle_read *read, uint64_t there);
static void judge_filtered(struct oracle *oracle, const struct oracle_read *read, bool any,
                           uint64_t first, uint64_t last);
static void judge_number(struct oracle *oracle, const struct oracle_read *read, uint64_t there);
static void judge_get(struct oracle *oracle, const struct oracle_read *read);
static void judge_list(struct oracle *oracle, const struct oracle_read *read);

void oracle_read_events(struct oracle *oracle, const struct oracle_op *op,
                        const struct msg_events_reply *reply)
{
    struct rec_stored_event event;
    struct span list = reply->events;
    uint64_t count = 0, first = 0, at = 0, newest = 0;
    bool stream = op->tag == TAG_scan_stream_req;
    while (rec_next_stored_event(&list, &event) == ERR_OK && !oracle_failed(oracle)) {
        restore_omitted(&oracle->model, op->omit, &event);
        oracle_see_event(oracle, op->node, &event, max_u64(op->node_low, reply->watermark));
        uint64_t position = stream ? event.version : event.sequence;
        bool follows = op->reverse ? position < at : position > at;
        if (!facts_pass(facts_of_stored(&event), op->filter))
            oracle_fail(oracle, "filters",
                        "node %u: a scan of p%u answers event %lu, which wasn't asked for",
                        op->node, op->partition, position);
        if (count == 0)
            first = at = position;
        else if (op->filter != NULL && follows)
            at = position;
        else if (position != (op->reverse ? --at : ++at))
            oracle_fail(oracle, "slices", "node %u: a scan of p%u jumps to %lu", op->node,
                        op->partition, position);
        newest = max_u64(newest, event.sequence + 1);
        count++;
    }
    if (oracle_failed(oracle))
        return;
    if (list.len != 0 || count != reply->count || (op->tag != TAG_get_req && count > op->count))
        oracle_fail(oracle, "answers", "node %u: an answer of %lu events says %lu, asked were %lu",
                    op->node, count, reply->count, op->count);
    if (newest > reply->watermark)
        oracle_fail(oracle, "watermark", "node %u shows p%u seq %lu behind the watermark %lu",
                    op->node, op->partition, newest - 1, reply->watermark);
    if (!check_watermark(oracle, op, reply->watermark, reply->stale != 0,
                         tells_all(oracle, op, reply)))
        return;
    oracle->totals.reads++;
    if (op->by_position) {
        oracle_on_page(oracle, op, reply);
        return;
    }
    struct oracle_read read = {
        .op = *op, .more = reply->more, .found = count, .watermark = reply->watermark};
    read.first = first;
    read.next = reply->next;
    read.begin = reply->first;
    if (op->tag == TAG_get_req) {
        check_get(oracle, op, count, &event);
    } else {
        if (op->filter == NULL && reply->more && reply->next != (op->reverse ? at - 1 : at + 1))
            oracle_fail(oracle, "slices", "node %u: a chunk ends at %lu and says to go on at %lu",
                        op->node, at, reply->next);
        cover(oracle, op, first, count);
    }
    keep(oracle, &read);
}

/* Only netd's reads for conditions omit something, and they get no deleted events. */
static void restore_omitted(const struct model *model, uint64_t omit,
                            struct rec_stored_event *event)
{
    uint32_t i = 0;
    const struct tx *tx = omit != 0 ? model_find_event(model, &event->event_id, &i) : NULL;
    if (tx != NULL && (omit & PART_METADATA) != 0)
        event->metadata = tx_bytes(tx, tx->events[i].metadata_at, tx->events[i].metadata_len);
    if (tx != NULL && (omit & PART_PAYLOAD) != 0)
        event->payload = tx_bytes(tx, tx->events[i].payload_at, tx->events[i].payload_len);
    if (tx != NULL && (omit & PART_TAGS) != 0)
        event->tags = tx_bytes(tx, tx->events[i].tags_at, tx->events[i].tags_len);
}

static void check_get(struct oracle *oracle, const struct oracle_op *op, uint64_t count,
                      const struct rec_stored_event *event)
{
    const struct uuid *id = &oracle->model.txs[op->tx]->events[op->event].id;
    if (count > 1 || (count == 1 && !uuid_equal(&event->event_id, id)))
        oracle_fail(oracle, "slices", "node %u: %lu other events than tx %u event %u are found",
                    op->node, count, op->tx, op->event);
}

void oracle_read_number(struct oracle *oracle, const struct oracle_op *op,
                        const struct msg_number_reply *reply)
{
    if (!check_watermark(oracle, op, reply->watermark, reply->stale != 0, true))
        return;
    oracle->totals.reads++;
    keep(oracle, &(struct oracle_read){.op = *op,
                                       .more = reply->present,
                                       .first = reply->value,
                                       .begin = reply->first,
                                       .watermark = reply->watermark});
}

/* How often a page of names has the stream. *ret_asked: it should, if the stream exists. */
static uint32_t count_listed(const struct oracle *oracle, uint32_t index, uint64_t from,
                             const struct msg_streams_reply *reply, bool *ret_asked)
{
    const struct model_stream *stream = &oracle->model.streams[index];
    const struct bucket_config *config = &oracle->cluster->swarm.config;
    struct format_salt salt = {.cluster_id = config->cluster_id, .bucket = config->bucket};
    struct span name = span_of(stream->name, stream->name_len), list = reply->streams;
    uint32_t hash =
        index_walk_hash(index_hash_stream(index_file_seed(&salt), stream->partition, name));
    uint32_t listed = 0;
    struct rec_stream_name each;
    while (rec_next_stream_name(&list, &each) == ERR_OK)
        listed += span_equal(each.stream, name) && uuid_equal(&each.partition_key, &stream->key);
    *ret_asked = hash >= from && (reply->next == 0 || hash < reply->next);
    return listed;
}

bool oracle_page_lacks(const struct oracle *oracle, uint32_t stream, uint64_t from,
                       const struct msg_streams_reply *reply)
{
    bool asked;
    return stream < oracle->model.written_count &&
           count_listed(oracle, stream, from, reply, &asked) == 0 && asked;
}

void oracle_read_streams(struct oracle *oracle, const struct oracle_op *op,
                         const struct msg_streams_reply *reply)
{
    const struct model_stream *stream = &oracle->model.streams[op->stream];
    const struct oracle_node *node = &oracle->nodes[op->node];
    bool asked;
    uint32_t listed = count_listed(oracle, op->stream, op->from, reply, &asked);
    if (listed > asked)
        oracle_fail(oracle, "streams", "node %u lists %s %u times, from hash %lu to %lu",
                    op->node, stream->name, listed, op->from, reply->next);
    oracle->totals.reads++;
    /* A single replica that has lost a part of its log lists what is left. */
    if (asked && !(is_alone(oracle) && node->was_damaged))
        keep(oracle, &(struct oracle_read){
                         .op = *op, .more = listed > 0, .watermark = node->marks[op->partition]});
}

void oracle_read_failed(struct oracle *oracle, const struct oracle_op *op,
                        const struct msg_fail_reply *reply)
{
    enum err err = (enum err)reply->error;
    const struct cl_node *node = &oracle->cluster->nodes[op->node];
    bool damage = oracle->nodes[op->node].was_damaged || node->node.read_errors_seen;
    bool allowed = err == ERR_BUSY || err == ERR_NOT_READY || err == ERR_NO_QUORUM ||
                   (err == ERR_NOT_LEADER && op->mode == READ_STRONG) ||
                   ((err == ERR_READ || err == ERR_CORRUPT || err == ERR_IO) && damage);
    if (is_alone(oracle) && !damage)
        allowed = err == ERR_BUSY;
    allowed |= err == ERR_LOADING && damage && !is_alone(oracle); /* another one takes over */
    allowed |= err == ERR_HELD && has_transactions(oracle) && op->mode != READ_FEED;
    oracle->model.refusals++;
    if (!allowed)
        oracle_fail(oracle, "refusals", "node %u refuses a %s: %s %.*s", op->node,
                    msg_name(op->tag), err_name(err), (int)min_u64(reply->text.len, 200),
                    (const char *)reply->text.ptr);
}

void oracle_on_told(struct oracle *oracle, uint32_t client, const struct msg *request,
                    const struct msg *reply, uint64_t least)
{
    uint64_t watermark = UINT64_MAX;
    if (reply->tag == TAG_append_reply && reply->u.append_reply.count > 0) {
        const struct tx *tx = model_find_tx(&oracle->model, &request->u.append_req.transaction_id);
        if (!tx->placed || tx->first_seq != reply->u.append_reply.first_sequence)
            oracle_fail(oracle, "answers", "client %u is told that tx %u is at seq %lu; it isn't",
                        client, tx->index, reply->u.append_reply.first_sequence);
    } else if (reply->tag == TAG_events_reply) {
        watermark = reply->u.events_reply.watermark;
    } else if (reply->tag == TAG_number_reply) {
        watermark = reply->u.number_reply.watermark;
    }
    if (watermark < least && !oracle->cluster->crippled)
        oracle_fail(oracle, "sessions",
                    "client %u gets an answer with the watermark %lu; it must know of %lu events",
                    client, watermark, least);
}

/* The same as a scan that has found nothing there. */
void oracle_on_passed_over(struct oracle *oracle, const struct filter *filter, uint32_t partition,
                           uint32_t stream, uint64_t from, uint64_t end)
{
    struct oracle_op op = {.tag =
                               stream == NO_STREAM ? TAG_scan_partition_req : TAG_scan_stream_req,
                           .partition = partition,
                           .stream = stream,
                           .from = from,
                           .to = end - 1,
                           .filter = filter};
    if (from < end)
        keep(oracle, &(struct oracle_read){.op = op,
                                           .passed_over = true,
                                           .watermark = oracle_committed(oracle, partition)});
}

/* --- watermarks --- */

/* Where a single replica has lost its newest events, what it shows before them is right, as long as
 * it doesn't say that there is nothing behind. */
static bool tells_all(const struct oracle *oracle, const struct oracle_op *op,
                      const struct msg_events_reply *reply)
{
    bool any = op->reverse ? op->from >= op->to : op->from <= op->to;
    uint64_t last = op->reverse ? op->from : op->to;
    if (!oracle->cluster->crippled)
        return true;
    if (op->tag != TAG_scan_partition_req)
        return reply->count == 0 && !reply->more && any;
    return any && !reply->more && last >= reply->watermark;
}

/* whole: the answer rests on all that is below the watermark. */
static bool check_watermark(struct oracle *oracle, const struct oracle_op *op, uint64_t watermark,
                            bool stale, bool whole)
{
    const struct oracle_node *node = &oracle->nodes[op->node];
    if (node->emptied && (stale || (is_alone(oracle) && whole)))
        oracle_fail(oracle, "emptied", "node %u has lost its log, and answers a %s", op->node,
                    msg_name(op->tag));
    if (watermark > node->marks[op->partition])
        inside_fail(oracle, "watermark",
                    "node %u answers with the watermark %lu of p%u and has "
                    "committed %lu events",
                    op->node, watermark, op->partition, node->marks[op->partition]);
    if (watermark < op->need && whole)
        oracle_fail(oracle, "sessions",
                    "node %u answers with the watermark %lu of p%u, its session "
                    "has seen %lu",
                    op->node, watermark, op->partition, op->need);
    if (op->watermark != UINT64_MAX && watermark > op->watermark)
        oracle_fail(oracle, "watermark",
                    "node %u answers with the watermark %lu of p%u, %lu was "
                    "asked for",
                    op->node, watermark, op->partition, op->watermark);
    if (op->mode == READ_STRONG && op->watermark == UINT64_MAX && watermark < op->low && whole)
        oracle_fail(oracle, "strong reads",
                    "node %u answers with the watermark %lu of p%u, %lu "
                    "events were committed before it was asked",
                    op->node, watermark, op->partition, op->low);
    oracle->totals.stale_reads += stale;
    if (stale && (is_alone(oracle) || op->mode == READ_STRONG))
        oracle_fail(oracle, "stale", "node %u flags an answer as stale that can't be", op->node);
    if (!stale && op->watermark == UINT64_MAX)
        check_fresh(oracle, op, watermark);
    const bool sees_end = op->tag == TAG_version_req ||
                          (op->tag == TAG_scan_stream_req && op->watermark == UINT64_MAX &&
                           (op->reverse ? op->from : op->to) == UINT64_MAX);
    const bool is_query = op->by_position && op->watermark == UINT64_MAX && op->filter != NULL &&
                          op->filter->has_key;
    /* With damage in its newest segment, a replica serves only those before it. */
    const bool is_set_back = stale && oracle->nodes[op->node].state.damaged;
    const bool waits = has_transactions(oracle) && op->mode != READ_FEED && !is_set_back &&
                       !oracle->cluster->options.outside;
    if (waits && sees_end)
        oracle_on_stream_read(oracle, op->stream, watermark, op->arrived_ns, op->commit_idx);
    if (waits && is_query)
        oracle_on_key_read(oracle, &op->filter->key, watermark, op->arrived_ns, op->commit_idx);
    struct partition_log *log = &oracle->model.partitions[op->partition];
    log->watermark = max_u64(log->watermark, watermark);
    return !oracle_failed(oracle);
}

/* An answer that isn't flagged is no older than two election timeouts before the request came: a
 * leader that nobody hears any more steps down within one, and a replica that hears no leader
 * doesn't answer for longer than another. */
static void check_fresh(struct oracle *oracle, const struct oracle_op *op, uint64_t watermark)
{
    const struct cl_swarm *swarm = &oracle->cluster->swarm;
    const struct oracle_partition *p = &oracle->partitions[op->partition];
    uint64_t bound = 2 * swarm->config.election_timeout_ns;
    bound += bound / 1000000 * 2 * swarm->drift_ppm_max + 2 * swarm->config.tick_ns;
    uint64_t then = op->arrived_ns;
    if (is_alone(oracle) || then < bound)
        return;
    then -= bound;
    uint64_t low = 0, high = p->mark_count; /* marks[0..low) are not later than then */
    while (low < high) {
        uint64_t middle = (low + high) / 2;
        if (p->marks[middle].time_ns <= then)
            low = middle + 1;
        else
            high = middle;
    }
    if (low > 0 && watermark < p->marks[low - 1].count)
        oracle_fail(oracle, "fresh",
                    "node %u answers with the watermark %lu of p%u and doesn't call it stale; %lu "
                    "events were committed %lu ms before it was asked (%lu ms ago)",
                    op->node, watermark, op->partition, p->marks[low - 1].count,
                    (op->arrived_ns - p->marks[low - 1].time_ns) / MS,
                    (oracle_now(oracle) - p->marks[low - 1].time_ns) / MS);
}

/* --- slices --- */

/* The scans of the end show each replica's whole log. */
static void cover(struct oracle *oracle, const struct oracle_op *op, uint64_t first, uint64_t count)
{
    uint64_t *covered = &oracle->nodes[op->node].covered[op->partition];
    if (oracle->cluster->phase == CL_END && op->tag == TAG_scan_partition_req && !op->reverse &&
        count > 0 && first <= *covered)
        *covered = max_u64(*covered, first + count);
}

/* A deletion hides events below any watermark, so the log must be known up to the answer's time. */
static void keep(struct oracle *oracle, struct oracle_read *read)
{
    uint32_t partition = read->op.partition;
    read->node_high = max_u64(oracle->nodes[read->op.node].marks[partition], read->watermark);
    read->high = max_u64(oracle->partitions[partition].committed, read->watermark);
    if (oracle->model.partitions[partition].known >=
        (has_deletions(oracle) ? read->high : read->watermark)) {
        judge(oracle, read);
        return;
    }
    uint64_t cap = oracle->read_cap;
    oracle->reads = oracle_grow(oracle->reads, &cap, oracle->read_count, sizeof *oracle->reads);
    oracle->read_cap = (uint32_t)cap;
    oracle->reads[oracle->read_count++] = *read;
}

/* Exact: the slice of what lies below the watermark, and whether there is more of it. */
static void judge(struct oracle *oracle, const struct oracle_read *read)
{
    const struct oracle_op *op = &read->op;
    const struct model *model = &oracle->model;
    bool stream = op->tag == TAG_scan_stream_req || op->tag == TAG_version_req;
    const struct partition_log *log = &model->partitions[op->partition];
    uint64_t there =
        stream ? model_stream_count(model, op->stream, read->watermark) : read->watermark;
    if (read->watermark > 0 && read->watermark < log->known &&
        log->slots[read->watermark].event != 0)
        oracle_fail(oracle, "whole transactions",
                    "node %u: the watermark %lu of p%u lies within "
                    "tx %u",
                    op->node, read->watermark, op->partition, log->slots[read->watermark].tx);
    if (op->tag == TAG_get_req) {
        judge_get(oracle, read);
        return;
    }
    if (op->tag == TAG_streams_req) {
        judge_list(oracle, read);
        return;
    }
    if (read->passed_over) {
        judge_passed_over(oracle, read, there);
        return;
    }
    if (stream)
        judge_begin(oracle, read);
    if (op->tag == TAG_version_req || op->tag == TAG_sequence_req)
        judge_number(oracle, read, there);
    else
        judge_scan(oracle, read, there);
}

static void judge_passed_over(struct oracle *oracle, const struct oracle_read *read, uint64_t there)
{
    const struct oracle_op *op = &read->op;
    if (op->to >= there || model_count_passing(&oracle->model, op->filter, op->partition,
                                               op->stream, op->from, op->to + 1)
                                   .least > 0)
        oracle_fail(oracle, "subscriptions", "p%u, stream %d: %lu..%lu of %lu are passed over",
                    op->partition, (int)op->stream, op->from, op->to, there);
}

/* The stream began there at some time between the request and the answer. */
static void judge_begin(struct oracle *oracle, const struct oracle_read *read)
{
    const struct oracle_op *op = &read->op;
    const struct model *model = &oracle->model;
    uint64_t least = model_stream_first(model, op->stream, max_u64(op->node_low, read->watermark));
    uint64_t most = model_stream_first(model, op->stream, read->node_high);
    bool empty_range =
        op->tag == TAG_scan_stream_req && (op->reverse ? op->from < op->to : op->from > op->to);
    if (((read->begin < least && !empty_range) || read->begin > most) && !oracle->cluster->crippled)
        oracle_fail(oracle, "first",
                    "node %u, p%u %s: the first version is said to be %lu; it has committed "
                    "%lu..%lu",
                    op->node, op->partition, model->streams[op->stream].name, read->begin, least,
                    most);
}

static void judge_scan(struct oracle *oracle, const struct oracle_read *read, uint64_t there)
{
    const struct oracle_op *op = &read->op;
    const struct model *model = &oracle->model;
    bool stream = op->tag == TAG_scan_stream_req;
    uint64_t low = max_u64(op->reverse ? op->to : op->from, read->begin);
    uint64_t high = min_u64(op->reverse ? op->from : op->to, there - 1);
    uint64_t first = op->reverse ? high : low, last = op->reverse ? low : high;
    bool any = there > 0 && low <= high;
    uint64_t end = op->reverse ? read->first - read->found + 1 : read->first + read->found - 1;
    /* In front of damage a chunk may end anywhere, and say that more follows. */
    if (read->more && oracle->nodes[op->node].was_damaged)
        return;
    if (op->filter != NULL) {
        judge_filtered(oracle, read, any, first, last);
        return;
    }
    bool right = any ? read->found > 0 && read->first == first &&
                           (op->reverse ? end >= last : end <= last) && read->more == (end != last)
                     : read->found == 0 && !read->more;
    if (!right)
        oracle_fail(oracle, "slices",
                    "node %u, p%u %s: scan %lu..%lu of %lu below %lu answers %lu "
                    "from %lu, more=%d",
                    op->node, op->partition, stream ? model->streams[op->stream].name : "",
                    op->from, op->to, there, read->watermark, read->found, read->first, read->more);
}

/* All that passes is there of what it has looked at: from `first` up to where it says to go on, and
 * where there is no more, up to `last`. any: there is a range. */
static void judge_filtered(struct oracle *oracle, const struct oracle_read *read, bool any,
                           uint64_t first, uint64_t last)
{
    const struct oracle_op *op = &read->op;
    uint32_t stream = op->tag == TAG_scan_stream_req ? op->stream : NO_STREAM;
    uint64_t looked = 0;
    struct passing passing = {0};
    bool right = !any && !read->more;
    if (any && op->reverse) {
        looked = first - (read->more ? read->next : last - 1);
        right = !read->more || (read->next >= last && read->next < first);
        if (right)
            passing = model_count_passing(&oracle->model, op->filter, op->partition, stream,
                                          first + 1 - looked, first + 1);
    } else if (any) {
        looked = read->next - first;
        right = read->more ? read->next > first && read->next <= last : read->next == last + 1;
        if (right)
            passing = model_count_passing(&oracle->model, op->filter, op->partition, stream, first,
                                          read->next);
    }
    if (!right || read->found < passing.least || read->found > passing.most)
        oracle_fail(oracle, "filters",
                    "node %u, p%u: a scan %lu..%lu with a filter below %lu answers %lu events and "
                    "says to go on at %lu, more=%d: of those %lu pass %lu",
                    op->node, op->partition, op->from, op->to, read->watermark, read->found,
                    read->next, read->more, looked, passing.least);
}

static void judge_number(struct oracle *oracle, const struct oracle_read *read, uint64_t there)
{
    if (read->more != (there > read->begin) || (read->more && read->first != there - 1))
        oracle_fail(oracle, "slices",
                    "node %u, p%u: %lu events below %lu, but the last is said to "
                    "be %lu%s",
                    read->op.node, read->op.partition, there, read->watermark, read->first,
                    read->more ? "" : " (none)");
}

/* It has what was committed when it was asked for, and nothing that isn't by now. */
static void judge_list(struct oracle *oracle, const struct oracle_read *read)
{
    const struct oracle_op *op = &read->op;
    uint64_t before = op->mode == READ_STRONG ? op->low : op->need;
    const struct model *model = &oracle->model;
    bool written = op->stream < model->written_count;
    bool must = written && model_stream_count(model, op->stream, before) >
                               model_stream_first(model, op->stream, read->watermark);
    bool may = written && model_stream_count(model, op->stream, read->watermark) >
                              model_stream_first(model, op->stream, before);
    if (read->more ? !may : must)
        oracle_fail(oracle, "streams", "node %u %s %s, p%u had %lu events and has %lu", op->node,
                    read->more ? "lists" : "doesn't list", oracle->model.streams[op->stream].name,
                    op->partition, before, read->watermark);
}

static void judge_get(struct oracle *oracle, const struct oracle_read *read)
{
    const struct tx *tx = oracle->model.txs[read->op.tx];
    bool there = tx->placed && tx->first_seq + read->op.event < read->watermark;
    if (there != (read->found > 0))
        oracle_fail(oracle, "slices",
                    "node %u: tx %u event %u is %s below the watermark %lu, and %s", read->op.node,
                    tx->index, read->op.event, there ? "stored" : "not stored", read->watermark,
                    there ? "isn't found" : "is found");
}

void oracle_read_at_rest(struct oracle *oracle)
{
    const struct cl_nodes *replicas = &oracle->cluster->wanted;
    for (uint32_t i = 0; i < oracle->read_count && !oracle_failed(oracle); i++)
        judge(oracle, &oracle->reads[i]);
    oracle->read_count = 0;
    for (uint32_t i = 0; i < replicas->count; i++) {
        const struct oracle_node *node = &oracle->nodes[replicas->list[i]];
        for (uint32_t p = 0; p < oracle->partition_count; p++) {
            if (node->covered[p] != oracle->partitions[p].committed)
                oracle_fail(oracle, "equal logs",
                            "at the end node %u shows %lu events of p%u, "
                            "committed are %lu",
                            replicas->list[i], node->covered[p], p,
                            oracle->partitions[p].committed);
        }
    }
}

/* --- followers --- */

void oracle_follow_answered(struct oracle *oracle, const struct oracle_op *op,
                            const struct msg_follow_reply *reply)
{
    struct oracle_follow *follow = &oracle->links[op->client][op->node].follows[op->partition];
    if (reply->partition != op->partition ||
        reply->watermark > oracle->nodes[op->node].marks[op->partition])
        inside_fail(oracle, "followers", "node %u: p%u is followed from %lu, committed are %lu",
                    op->node, op->partition, reply->watermark,
                    oracle->nodes[op->node].marks[op->partition]);
    follow->on |= !op->unwanted;
    follow->next = reply->watermark;
}

void oracle_on_tail(struct oracle *oracle, uint32_t client, uint32_t node,
                    const struct msg_tail *tail)
{
    struct oracle_follow *follow = tail->partition < oracle->partition_count
                                       ? &oracle->links[client][node].follows[tail->partition]
                                       : NULL;
    oracle->totals.tails++;
    bool on = follow != NULL && (follow->on || follow->ended == oracle->nodes[node].turns);
    if (!on || tail->first != follow->next) {
        oracle_fail(oracle, "followers", "node %u sends client %u the tail of p%lu from %lu, %s",
                    node, client, tail->partition, tail->first,
                    on ? "another one is next" : "which it doesn't follow");
        return;
    }
    struct rec_stored_event event;
    struct span list = tail->events;
    uint64_t count = 0;
    while (rec_next_stored_event(&list, &event) == ERR_OK && !oracle_failed(oracle)) {
        if (event.sequence != tail->first + count || event.partition != tail->partition)
            oracle_fail(oracle, "followers",
                        "node %u: event %lu of the tail of p%lu from %lu has "
                        "sequence %lu",
                        node, count, tail->partition, tail->first, event.sequence);
        oracle_see_event(oracle, node, &event, tail->first);
        count++;
    }
    if (!oracle_failed(oracle) && (list.len != 0 || count != tail->count))
        oracle_fail(oracle, "followers", "node %u: a tail of %lu events says %lu", node, count,
                    tail->count);
    follow->next += count;
    struct partition_log *log = &oracle->model.partitions[tail->partition];
    log->watermark = max_u64(log->watermark, follow->next);
}

/* Followers get all that is committed in the turn in which it is: no part of a transaction alone.
 */
void oracle_tails_end(struct oracle *oracle, uint32_t client, uint32_t node)
{
    const struct oracle_link *link = &oracle->links[client][node];
    for (uint32_t p = 0; p < oracle->partition_count; p++) {
        uint64_t mark = oracle->nodes[node].marks[p];
        if (link->follows[p].on && link->follows[p].next != mark)
            oracle_fail(oracle, "followers",
                        "node %u has committed %lu events of p%u and sent client %u those before "
                        "%lu",
                        node, mark, p, client, link->follows[p].next);
    }
}
