/* Checks queries by tags and append conditions in the cluster simulator. Each page, the reply to a
 * query, is recorded, and compared with a search of the whole committed log at the end. A page has
 * exactly the matches of the range that it has covered, and no match is stored at or below its
 * `position` later. No transaction is stored against a condition. That none is refused without a
 * match is judged with the other refusals (model_claim_holds). The replicas' indexes of tags must
 * have no events that were truncated from the log.
 *
 * A position is an event's number in the global order, and a watermark is a count of a partition's
 * committed events. A condition is a query and a position, and refuses an append if an event after
 * that position matches. A page covers the positions from `from` to `to`, or to before `next` if it
 * has `more`. Deleted events never match, and an event is `doubtful` if a history that was lost may
 * have deleted it. */
#include "bucketd/core/bucket_internal.h"
#include "tests/sim/cluster/cl_oracle.h"
#include "tests/sim/cluster/model_tags.h"

/* An answer to a scan by position. */
struct page {
    uint32_t node, partition;
    const struct filter *filter;
    bool reverse, more;
    uint64_t from, to, next, position, watermark;
    /* The page must reflect the deletions below the first watermark, and may reflect those below
     * the second. */
    uint64_t deleted_least, deleted_most;
    size_t found_at, found_count; /* the page's range in oracle_tags.found */
};

static void judge_page(struct oracle *oracle, const struct page *page);
static void judge_end(struct oracle *oracle, const struct page *page);
static bool was_found(const struct oracle *oracle, const struct page *page, uint64_t sequence);
static void check_indexes(struct oracle *oracle, uint32_t node);

void oracle_tags_release(struct oracle *oracle)
{
    buf_release(&oracle->tags.pages);
    buf_release(&oracle->tags.found);
}

void oracle_on_page(struct oracle *oracle, const struct oracle_op *op,
                    const struct msg_events_reply *reply)
{
    struct oracle_tags *tags = &oracle->tags;
    const struct page page = {.node = op->node,
                              .partition = op->partition,
                              .filter = op->filter,
                              .reverse = op->reverse,
                              .more = reply->more,
                              .from = op->from,
                              .to = op->to,
                              .next = reply->next,
                              .position = reply->position,
                              .watermark = reply->watermark,
                              .deleted_least = max_u64(op->node_low, reply->watermark),
                              .deleted_most = oracle->partitions[op->partition].committed,
                              .found_at = BUF_COUNT(uint64_t, &tags->found),
                              .found_count = reply->count};
    struct span list = reply->events;
    for (struct rec_stored_event event; rec_next_stored_event(&list, &event) == ERR_OK;)
        BUF_PUSH(uint64_t, &tags->found, event.sequence);
    BUF_PUSH(struct page, &tags->pages, page);
    oracle->totals.pages++;
}

/* Checks that none of the partition's first k events, which precede the transaction, matches one of
 * its conditions. */
void oracle_judge_conditions(struct oracle *oracle, const struct tx *tx, uint64_t k)
{
    /* The transaction's netd may have read in a history that was lost. */
    if (tx->condition_count == 0 || oracle_tx_of(oracle, tx->index)->old)
        return;
    const uint64_t match = model_find_conflict(&oracle->model, tx, k).certain;
    oracle->totals.conditions_held++;
    if (match != NEVER)
        oracle_fail(
            oracle, "conditions",
            "tx %u took effect at p%u seq %lu against its condition: seq %lu, at %lu, matches",
            tx->index, tx->partition, k, match,
            model_position_at(&oracle->model, tx->partition, match));
}

void oracle_tags_at_rest(struct oracle *oracle)
{
    const struct model *model = &oracle->model;
    const struct buf *pages = &oracle->tags.pages;
    for (size_t i = 0; i < BUF_COUNT(struct page, pages) && !oracle_failed(oracle); i++) {
        judge_page(oracle, &BUF_ITEMS(struct page, pages)[i]);
        judge_end(oracle, &BUF_ITEMS(struct page, pages)[i]);
    }
    for (uint32_t i = 0; i < model->tx_count && !oracle_failed(oracle); i++) {
        if (model->txs[i]->placed)
            oracle_judge_conditions(oracle, model->txs[i], model->txs[i]->first_seq);
    }
    for (uint32_t i = 0; i < oracle->cluster->wanted.count && model->has_tags; i++)
        check_indexes(oracle, oracle->cluster->wanted.list[i]);
}

/* Tells whether a position lies between the page's start and `last`, in the page's direction. */
static bool is_within(const struct page *page, uint64_t position, uint64_t last)
{
    return page->reverse ? position <= page->from && position >= last
                         : position >= page->from && position <= last;
}

static void judge_page(struct oracle *oracle, const struct page *page)
{
    const struct model *model = &oracle->model;
    const struct partition_log *log = &model->partitions[page->partition];
    const uint64_t before_next = page->reverse ? page->next + 1 : page->next - 1;
    for (uint64_t at = 0; at < log->count && !oracle_failed(oracle); at++) {
        const struct tx *tx = model->txs[log->slots[at].tx];
        const struct tx_event *event = &tx->events[log->slots[at].event];
        const uint64_t position = model_position_at(model, page->partition, at);
        const bool is_covered =
            at < page->watermark && is_within(page, position, page->more ? before_next : page->to);
        const bool is_promised = !page->reverse && is_within(page, position, page->position);
        const char *wrong = NULL;
        if (!was_found(oracle, page, at)) {
            if ((is_covered || is_promised) && !event->doubtful &&
                !event_is_deleted(event, page->deleted_most) &&
                facts_pass(facts_of_sent(model, tx, log->slots[at].event), page->filter))
                wrong = "lacks";
        } else if (!is_covered) {
            wrong = "has, outside its range,";
        } else if (event_is_deleted(event, page->deleted_least)) {
            wrong = "has the deleted";
        }
        if (wrong != NULL)
            oracle_fail(oracle, "queries",
                        "node %u, p%u: a page from %lu below the watermark %lu (reverse=%d more=%d "
                        "next=%lu position=%lu) %s seq %lu at %lu",
                        page->node, page->partition, page->from, page->watermark, page->reverse,
                        page->more, page->next, page->position, wrong, at, position);
    }
}

/* An incomplete page must advance. A complete forward page must report the partition's last
 * position, so that an append conditioned on it isn't refused for an event that was read. */
static void judge_end(struct oracle *oracle, const struct page *page)
{
    const struct model *model = &oracle->model;
    const uint64_t last =
        page->watermark > 0 ? model_position_at(model, page->partition, page->watermark - 1) : 0;
    bool right = true;
    if (page->more)
        right = oracle->nodes[page->node].was_damaged ||
                (page->reverse ? page->next < page->from : page->next > page->from);
    else if (!page->reverse && page->to >= last)
        right = max_u64(page->position + 1, page->from) == max_u64(last + 1, page->from);
    if (!right)
        oracle_fail(oracle, "queries",
                    "node %u, p%u: a page from %lu ends with more=%d next=%lu position=%lu; the "
                    "last event below its watermark is at %lu",
                    page->node, page->partition, page->from, page->more, page->next, page->position,
                    last);
}

static bool was_found(const struct oracle *oracle, const struct page *page, uint64_t sequence)
{
    for (size_t i = 0; i < page->found_count; i++) {
        if (BUF_ITEMS(uint64_t, &oracle->tags.found)[page->found_at + i] == sequence)
            return true;
    }
    return false;
}

/* Checks a node's index files as `sierradb verify` does. Files that can't be opened are being
 * replaced. The last segment is still open, and is left out. */
static void check_indexes(struct oracle *oracle, uint32_t node)
{
    const struct segments *segments = &cluster_bucket(oracle->cluster, node)->segments;
    if (oracle->cluster->swarm.faults[CL_INDEX] || oracle->nodes[node].was_damaged)
        return;
    struct sim_disk *copy = sim_disk_clone(oracle->cluster->nodes[node].node.disk);
    for (uint32_t i = 0; i + 1 < segments->count; i++) {
        struct format_salt salt = segments->salt;
        struct index *index = NULL;
        char dir[32];
        salt.segment = segments->list[i].number;
        wal_segment_dir(salt.segment, dir);
        if (index_open(sim_disk_interface(copy), dir, &salt, &index) != ERR_OK)
            continue;
        const enum err err = index_check_all(index);
        if (err != ERR_OK)
            inside_fail(oracle, "indexes", "node %u: the index files of segment %lu are wrong: %s",
                        node, salt.segment, err_name(err));
        index_free(index);
    }
    sim_disk_free(copy);
}
