/* Lists the claims of a request (holds/claim.h). These are:
 * - its partition keys, written or only checked;
 * - the names of the streams that it writes, since a name belongs to one key in its partition;
 * - the event ids that a client has chosen;
 * - the pending events of consumer groups that it acknowledges.
 *
 * A prepare holds all its claims, so nothing can make its events unfit to be stored before it is
 * settled. For the same reason a transaction must not claim anything twice: claims_problem sorts
 * its claims, and looks for equal neighbours. */
#include "bucketd/core/transactions/transactions.h"

#include <stdlib.h>

struct visit {
    bool (*each)(void *ctx, const struct claim *claim);
    void *ctx;
};

struct census {
    const struct transactions *transactions;
    const struct hold *own;
    struct buf claims; /* struct claim */
    enum claim_kind last;
};

static bool of_key(const struct visit *visit, const struct msg_append_req *req, uint32_t index);
static bool of_deletion(const struct visit *visit, const struct msg_append_req *req);
static bool of_acks(const struct visit *visit, struct span list);
static bool is_not_own(void *ctx, const struct claim *claim);
static bool note(void *ctx, const struct claim *claim);
static int compare_claims(const void *a, const void *b);

/* A prepare (APPEND_PREPARES) has several keys, and any other request one. */
bool claims_each(const struct events *events, const struct msg_append_req *req,
                 bool (*each)(void *ctx, const struct claim *claim), void *ctx)
{
    const struct visit visit = {.each = each, .ctx = ctx};
    if ((req->flags & APPEND_PREPARES) != 0) {
        struct msg_append_req part = {0};
        struct span keys = req->keys;
        for (uint32_t i = 0; checks_next_key(events, &keys, &part); i++) {
            if (!of_key(&visit, &part, i))
                return false;
        }
    } else if ((req->flags & APPEND_DELETES) != 0) {
        return of_deletion(&visit, req);
    } else if (!of_key(&visit, req, 0)) {
        return false;
    }
    return of_acks(&visit, req->acks);
}

const struct hold *claims_holder(const struct events *events, const struct claim *claim)
{
    return holds_of_claim(events->holds, claim);
}

/* A request that isn't a prepare but has a hold of its own is the transaction's commit. */
const char *claims_problem(const struct transactions *transactions,
                           const struct msg_append_req *req)
{
    const struct events *events = transactions->events;
    static const char *const problems[] = {
        [CLAIM_KEY] = "a partition key occurs twice in the prepare",
        [CLAIM_STREAM] = "partition key must be the same for all events in a stream",
        [CLAIM_EVENT] = "an event id occurs twice in the transaction",
        [CLAIM_PLACE] = "an event is acknowledged twice in the transaction",
    };
    struct census census = {.transactions = transactions};
    if ((req->flags & APPEND_PREPARES) == 0) {
        census.own = holds_find(events->holds, HOLDS_NEWEST, &req->transaction_id);
        const bool fine = census.own == NULL || claims_each(events, req, is_not_own, &census);
        return fine ? NULL : problems[census.last];
    }
    (void)claims_each(events, req, note, &census);
    struct claim *list = BUF_ITEMS(struct claim, &census.claims);
    const size_t count = BUF_COUNT(struct claim, &census.claims);
    const char *problem = NULL;
    if (count > 1)
        qsort(list, count, sizeof *list, compare_claims);
    /* Only one key's events may share a stream. */
    for (size_t i = 1; i < count && problem == NULL; i++) {
        ASSERT((size_t)list[i].kind < sizeof problems / sizeof *problems);
        if (claim_compare(&list[i], &list[i - 1]) == 0 &&
            (list[i].kind != CLAIM_STREAM || list[i].key_index != list[i - 1].key_index))
            problem = problems[list[i].kind];
    }
    buf_release(&census.claims);
    return problem;
}

static bool of_key(const struct visit *visit, const struct msg_append_req *req, uint32_t index)
{
    struct claim claim = {.kind = CLAIM_KEY, .key_index = index, .id = req->partition_key};
    struct span list = req->events;
    struct rec_new_event event;
    bool goes_on = visit->each(visit->ctx, &claim);
    claim.place.partition = (uint32_t)req->partition;
    while (goes_on && rec_next_new_event(&list, &event) == ERR_OK) {
        const bool is_new = !span_equal(claim.name, event.stream);
        claim.kind = CLAIM_STREAM;
        claim.name = event.stream;
        goes_on = !is_new || visit->each(visit->ctx, &claim);
        claim.kind = CLAIM_EVENT;
        claim.id = event.event_id;
        if (goes_on && (req->flags & APPEND_GIVEN_ID) != 0)
            goes_on = visit->each(visit->ctx, &claim);
    }
    return goes_on;
}

/* A deletion claims its stream's key. All deletions of a partition also write to its stream
 * `$deletions`, which a transaction may watch. That claim is shared, so deletions don't queue
 * behind each other. */
static bool of_deletion(const struct visit *visit, const struct msg_append_req *req)
{
    struct span list = req->deletes;
    struct rec_deletion_ask ask;
    return rec_next_deletion_ask(&list, &ask) != ERR_OK ||
           (visit->each(visit->ctx, &(struct claim){.kind = CLAIM_KEY, .id = ask.partition_key}) &&
            visit->each(
                visit->ctx,
                &(struct claim){.kind = CLAIM_KEY, .id = req->partition_key, .is_shared = true}));
}

static bool of_acks(const struct visit *visit, struct span list)
{
    for (struct rec_group_acks acks; rec_next_group_acks(&list, &acks) == ERR_OK;) {
        struct claim claim = {.kind = CLAIM_PLACE, .name = acks.key, .group = acks.group};
        while (place_next(&acks.places, &claim.place)) {
            if (!visit->each(visit->ctx, &claim))
                return false;
        }
    }
    return true;
}

/* The commit's key may be held by its own prepare, but none of its other claims. */
static bool is_not_own(void *ctx, const struct claim *claim)
{
    struct census *census = ctx;
    census->last = claim->kind;
    return claim->kind == CLAIM_KEY ||
           claims_holder(census->transactions->events, claim) != census->own;
}

static bool note(void *ctx, const struct claim *claim)
{
    struct census *census = ctx;
    BUF_PUSH(struct claim, &census->claims, *claim);
    return true;
}

static int compare_claims(const void *a, const void *b)
{
    return claim_compare(a, b);
}
