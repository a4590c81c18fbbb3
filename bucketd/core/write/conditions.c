/* Checks a transaction's conditions (docs/internals/replication.md 5.12). A condition is a filter
 * on one partition key, and a position `after`. It holds if no event above that position passes the
 * filter. The leader searches its whole log, uncommitted events included, and stores the
 * transaction before it checks another one. So no event can come between the check and the write.
 *
 * Each condition gives one of four results:
 * - No event matches, and the condition holds.
 * - An event matches. The refusal, ERR_CHANGED, waits for a proof that this replica still leads.
 * - The search has spent its budget, which exists because all other appends wait meanwhile. The
 *   reply is ERR_FAR. netd then reads the range itself, and asks again with a later `after`.
 * - Something can't be read. That is an error, and never counts as "no match". */
#include "bucketd/core/write/write.h"

#include <inttypes.h>

/* Each further condition adds this part of the usual cost to the budget, and the usual reads. That
 * pays for a search that finds nothing at once. Otherwise netd would read many cheap conditions,
 * with a round trip for each. */
#define FURTHER_PART 128U

static bool are_valid(struct events *events, uint32_t link, const struct msg_append_req *req);
static void refuse_after(struct events *events, uint32_t link, uint64_t req_id, uint64_t after);
static enum err find_match(struct events *events, const struct msg_append_req *req,
                           const struct rec_condition *condition, uint64_t *position);
static enum err find_position(struct events *events, const struct msg_append_req *req,
                              uint64_t sequence, uint64_t *ret_position);
static void refuse(struct events *events, uint32_t link, const struct msg_append_req *req,
                   struct msg_fail_reply reply, enum err verdict);

bool conditions_check(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    if (!are_valid(events, link, req) || !query_knows_erasures(events, link, req->req_id))
        return false;
    struct span list = req->conditions;
    struct rec_condition condition;
    for (uint64_t i = 0; rec_next_condition(&list, &condition) == ERR_OK; i++) {
        struct msg_fail_reply refusal = {.condition = i, .label = condition.label};
        const enum err err = find_match(events, req, &condition, &refusal.position);
        if (err == ERR_NOTFOUND) {
            events->append.budget.cost += events->condition_budget.cost / FURTHER_PART;
            events->append.budget.reads += events->condition_budget.reads;
            continue;
        }
        if (err == ERR_OK || err == ERR_FAR)
            refuse(events, link, req, refusal, err == ERR_OK ? ERR_CHANGED : ERR_FAR);
        else if (err == ERR_INVALID)
            request_fail(events->env, link, req->req_id, ERR_INVALID,
                         "a condition's filter is malformed, or has another partition key");
        else if (!append_must_wait(events, err))
            request_fail(events->env, link, req->req_id, ERR_READ,
                         "partition %" PRIu64 ": can't check a condition: stored data is missing "
                         "or corrupt; see sierradb verify",
                         req->partition);
        return false;
    }
    return true;
}

struct span conditions_strip(struct span keys, struct buf *scratch)
{
    struct span list = keys;
    struct rec_prepared_key key;
    bool has_conditions = false;
    while (!has_conditions && rec_next_prepared_key(&list, &key) == ERR_OK)
        has_conditions = key.conditions.len > 0;
    if (!has_conditions)
        return keys;
    scratch->len = 0;
    while (rec_next_prepared_key(&keys, &key) == ERR_OK) {
        key.conditions = span_of(NULL, 0);
        rec_pack_prepared_key(scratch, &key);
    }
    return buf_span(scratch);
}

/* Validates all conditions before any search, so that one's match doesn't hide a mistake in
 * another. */
static bool are_valid(struct events *events, uint32_t link, const struct msg_append_req *req)
{
    const uint64_t highest = max_u64(stamps_high(events), POSITION_FLOOR);
    struct span list = req->conditions;
    for (uint32_t count = 0; list.len > 0; count++) {
        struct rec_condition condition;
        if (count == QUERY_WORDS_MAX || rec_next_condition(&list, &condition) != ERR_OK) {
            request_fail(events->env, link, req->req_id, ERR_INVALID,
                         "the list of conditions is malformed");
            return false;
        }
        if (condition.after > highest) {
            refuse_after(events, link, req->req_id, condition.after);
            return false;
        }
    }
    return true;
}

/* A newer leader may have stored that position, so this refusal also waits for a proof of
 * leadership. */
static void refuse_after(struct events *events, uint32_t link, uint64_t req_id, uint64_t after)
{
    struct buf text = {0};
    buf_printf(&text,
               "AFTER %" PRIu64 " is above all positions of this key's bucket, and would disable "
               "the condition: expected the position that EQUERY returned for this key",
               after);
    checks_refuse(
        events, link,
        &(struct msg_fail_reply){.req_id = req_id, .error = ERR_INVALID, .text = buf_span(&text)},
        true);
    buf_release(&text);
}

/* Returns ERR_OK for a match, ERR_NOTFOUND for none, ERR_FAR, or an error. `match` is a hint from
 * netd's own read, and `was_read` gives the search after such a read a budget of its own. If the
 * condition has a label, by which the client tells its conditions apart, *position is set to the
 * match's position. */
static enum err find_match(struct events *events, const struct msg_append_req *req,
                           const struct rec_condition *condition, uint64_t *position)
{
    const struct partition *partition = commit_partition(&events->partitions, req->partition);
    struct filter *filter = NULL;
    if (filter_new(condition->filter, &filter) != ERR_OK || filter == NULL || !filter->has_key ||
        !uuid_equal(&filter->key, &req->partition_key)) {
        filter_free(filter);
        return ERR_INVALID;
    }
    const struct match_request request = {.partition = (uint32_t)req->partition,
                                          .end_unknown = partition->end_unknown,
                                          .filter = filter,
                                          .after = condition->after,
                                          .hint = condition->match};
    struct append_scratch *scratch = &events->append;
    uint64_t sequence = 0;
    const enum err err =
        match_find(&events->scans, &scratch->reader, &request,
                   condition->was_read ? &scratch->budget_after_read : &scratch->budget, &sequence);
    filter_free(filter);
    if (err == ERR_OK && condition->label != 0)
        return find_position(events, req, sequence, position);
    return err;
}

static enum err find_position(struct events *events, const struct msg_append_req *req,
                              uint64_t sequence, uint64_t *ret_position)
{
    struct event_view match;
    const enum err err = query_read(events, (uint32_t)req->partition, &req->partition_key,
                                    (struct span){0}, sequence, &match);
    if (err == ERR_OK)
        *ret_position = position_of(match.position, match.partition, match.sequence);
    return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
}

/* The reply leaves once the log is committed up to here, so a read can reach its watermark, the
 * partition's end. That read also sees the deletions that the search has seen. ERR_FAR decides
 * nothing, and so needs no proof of leadership. */
static void refuse(struct events *events, uint32_t link, const struct msg_append_req *req,
                   struct msg_fail_reply reply, enum err verdict)
{
    reply.req_id = req->req_id;
    reply.error = verdict;
    reply.text = span_str(err_text(verdict));
    reply.watermark = wal_next_seq(events->wal, (uint32_t)req->partition);
    events->counts.conflicts += verdict == ERR_CHANGED;
    checks_refuse(events, link, &reply, verdict == ERR_CHANGED);
}
