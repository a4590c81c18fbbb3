/* Handles ETRANSACTIONS, the operator's tool for two-phase commits that don't end.
 *
 * LIST shows the locks of all buckets, oldest first. SETTLE commits or aborts one transaction by
 * hand: it finds one of its locks, asks the commit key's bucket for the outcome, and then tells all
 * buckets. It refuses to contradict a known outcome, except that a single node may abort the
 * corrupt parts of a committed transaction once all others are stored.
 *
 * The command is needed most while a bucket is unreachable, so it waits long for none. */
#include <stdlib.h>

#include "common/assert.h"
#include "common/partition_map.h"
#include "common/stream_name.h"
#include "netd/commands/command.h"
#include "netd/commands/lookup.h"

#define COUNT_DEFAULT 100U
#define COUNT_MAX     1000U
#define LIST_WAIT_MS  2000U
/* Longer than an election, which must not pass for a lost commit record. */
#define SETTLE_WAIT_MS 5000U

struct holds_task {
    struct coordinator_job *job; /* NULL: none is under way */
    uint64_t count;
    struct uuid transaction_id;
    bool commit;
    bool is_decided;   /* the deciding bucket has told the outcome */
    bool accepts_part; /* the corrupt parts of a committed transaction are aborted */
};

struct row {
    uint32_t bucket;
    struct rec_hold_info hold;
};

static bool parse_list(struct args *args, struct holds_task *task);
static bool parse_settle(struct args *args, struct holds_task *task);
static uint64_t deadline_in(const struct request *request, uint64_t wait_ms);
static void on_listed(void *ctx, const struct bucket_holds *buckets);
static struct buf rows_of(const struct request *request, const struct bucket_holds *buckets);
static int compare_rows(const void *a, const void *b);
static void write_row(const struct request *request, struct buf *out, const struct row *row);
static void write_streams(const struct request *request, struct buf *out, struct span streams);
static uint32_t deciding_bucket(const struct request *request, const struct rec_hold_info *hold);
static void on_found(void *ctx, const struct bucket_holds *buckets);
static void on_outcome(struct call *call, const struct msg *reply);
static void settle(struct request *request, bool commit,
                   void (*done)(void *ctx, const struct bucket_holds *buckets));
static void on_committed(void *ctx, const struct bucket_holds *buckets);
static void refuse_contradiction(struct request *request);
static void on_settled(void *ctx, const struct bucket_holds *buckets);
static void end(struct request *request);
static void cancel(struct request *request);

enum handled cmd_etransactions(struct request *request, struct args *args)
{
    struct holds_task task = {.count = COUNT_MAX};
    const bool settles = args_take_word(args, "SETTLE");
    if (!(settles ? parse_settle(args, &task) : parse_list(args, &task)))
        return HANDLED_FAILED;
    struct services *services = request->services;
    task.job = coordinator_list_holds(
        services->coordinator, task.count,
        &(struct holds_request){.deadline_ms = deadline_in(request, LIST_WAIT_MS),
                                .ctx = request,
                                .done = settles ? on_found : on_listed});
    request->holds_task = malloc(sizeof task);
    ASSERT(request->holds_task != NULL);
    *request->holds_task = task;
    request->cancel = cancel;
    request->read_ns = 0; /* the command counts as neither an append nor a read */
    return HANDLED_LATER;
}

static bool parse_list(struct args *args, struct holds_task *task)
{
    const bool is_named = args_take_word(args, "LIST");
    task->count = COUNT_DEFAULT;
    if (!args_take_word(args, "COUNT"))
        return args->left == 0 ||
               args_unexpected(args, is_named ? "COUNT or end of input" : "LIST, COUNT or SETTLE");
    if (!args_u64(args, "count", &task->count))
        return false;
    if (task->count >= 1 && task->count <= COUNT_MAX)
        return args_end(args);
    buf_printf(args->error, "COUNT %lu: expected 1 to %u", task->count, COUNT_MAX);
    return false;
}

static bool parse_settle(struct args *args, struct holds_task *task)
{
    if (!args_uuid(args, "transaction id", &task->transaction_id))
        return false;
    task->commit = args_take_word(args, "COMMIT");
    if (!task->commit && !args_take_word(args, "ABORT"))
        return args_unexpected(args, "COMMIT or ABORT");
    return args_end(args);
}

static uint64_t deadline_in(const struct request *request, uint64_t wait_ms)
{
    const struct services *services = request->services;
    return services_now_ms(services) +
           min_u64(wait_ms, services->config->network.request_timeout_ms);
}

/* --- LIST --- */

static void on_listed(void *ctx, const struct bucket_holds *buckets)
{
    struct request *request = ctx;
    const uint32_t bucket_count = request->services->config->bucket.count;
    struct buf *out = request_out(request);
    uint64_t total = 0, unreachable = 0;
    for (uint32_t i = 0; i < bucket_count; i++) {
        total += buckets[i].error == ERR_OK ? buckets[i].total : 0;
        unreachable += buckets[i].error != ERR_OK;
    }
    resp_map(out, request->proto, 3);
    resp_bulk_str(out, "total");
    resp_number(out, (int64_t)total);
    resp_bulk_str(out, "unreachable");
    resp_array(out, unreachable);
    for (uint32_t i = 0; i < bucket_count; i++) {
        if (buckets[i].error != ERR_OK)
            resp_number(out, i);
    }
    struct buf rows = rows_of(request, buckets);
    const uint64_t count = min_u64(BUF_COUNT(struct row, &rows), request->holds_task->count);
    resp_bulk_str(out, "transactions");
    resp_array(out, count);
    for (uint64_t i = 0; i < count; i++)
        write_row(request, out, &BUF_ITEMS(struct row, &rows)[i]);
    buf_release(&rows);
    end(request);
}

static struct buf rows_of(const struct request *request, const struct bucket_holds *buckets)
{
    struct buf rows = {0};
    for (uint32_t i = 0; i < request->services->config->bucket.count; i++) {
        struct span holds = buckets[i].holds;
        struct row row = {.bucket = i};
        while (buckets[i].error == ERR_OK && rec_next_hold_info(&holds, &row.hold) == ERR_OK)
            BUF_PUSH(struct row, &rows, row);
    }
    if (rows.len > 0)
        qsort(rows.ptr, BUF_COUNT(struct row, &rows), sizeof(struct row), compare_rows);
    return rows;
}

static int compare_rows(const void *a, const void *b)
{
    const struct row *x = a, *y = b;
    if (x->hold.age_ms != y->hold.age_ms)
        return x->hold.age_ms > y->hold.age_ms ? -1 : 1;
    return (int)x->bucket - (int)y->bucket;
}

static void write_row(const struct request *request, struct buf *out, const struct row *row)
{
    char id[UUID_TEXT_LEN];
    uuid_format(&row->hold.transaction_id, id);
    resp_map(out, request->proto, 6);
    resp_bulk_str(out, "transaction_id");
    resp_bulk(out, span_of(id, sizeof id));
    resp_bulk_str(out, "bucket");
    resp_number(out, row->bucket);
    resp_bulk_str(out, "deciding_bucket");
    resp_number(out, deciding_bucket(request, &row->hold));
    resp_bulk_str(out, "age_ms");
    resp_number(out, (int64_t)row->hold.age_ms);
    resp_bulk_str(out, "keys");
    resp_number(out, (int64_t)row->hold.keys);
    resp_bulk_str(out, "streams");
    write_streams(request, out, row->hold.streams);
}

/* Writes the names of those streams for which the user has some permission. */
static void write_streams(const struct request *request, struct buf *out, struct span streams)
{
    struct buf names = {0}, name = {0};
    struct rec_stream_name stream;
    uint64_t count = 0;
    while (rec_next_stream_name(&streams, &stream) == ERR_OK) {
        if (!rights_show(request, stream.stream, 0))
            continue;
        name.len = 0;
        stream_name_print(&name, &stream.partition_key, stream.stream);
        resp_bulk(&names, buf_span(&name));
        count++;
    }
    resp_array(out, count);
    buf_append_span(out, buf_span(&names));
    buf_release(&names);
    buf_release(&name);
}

static uint32_t deciding_bucket(const struct request *request, const struct rec_hold_info *hold)
{
    const struct config *config = request->services->config;
    return bucket_of(uuid_hash(&hold->commit_event) % config->partition.count,
                     config->bucket.count);
}

/* --- SETTLE: finds a hold, asks for its outcome, and only then settles --- */

static void on_found(void *ctx, const struct bucket_holds *buckets)
{
    struct request *request = ctx;
    struct holds_task *task = request->holds_task;
    struct buf rows = rows_of(request, buckets);
    const struct rec_hold_info *hold = NULL;
    task->job = NULL;
    for (size_t i = 0; i < BUF_COUNT(struct row, &rows) && hold == NULL; i++) {
        const struct rec_hold_info *other = &BUF_ITEMS(struct row, &rows)[i].hold;
        hold = uuid_equal(&other->transaction_id, &task->transaction_id) ? other : NULL;
    }
    if (hold == NULL) {
        request_error(request, "NOTFOUND",
                      span_str("this transaction holds nothing in the buckets that answered: see "
                               "ETRANSACTIONS LIST"));
        end(request);
    } else {
        request->call = (struct call){.done = on_outcome,
                                      .deadline_ms = deadline_in(request, SETTLE_WAIT_MS),
                                      .msg = {.tag = TAG_outcome_req,
                                              .u.outcome_req = {
                                                  .transaction_id = hold->transaction_id,
                                                  .commit_event = hold->commit_event,
                                                  .deadline = hold->deadline,
                                              }}};
        router_submit(request->services->router, deciding_bucket(request, hold), &request->call);
    }
    buf_release(&rows);
}

/* Obeys the operator if the deciding bucket agrees, or can't tell the outcome. On a single node,
 * ABORT of a committed transaction first commits all parts that can be read. */
static void on_outcome(struct call *call, const struct msg *reply)
{
    struct request *request = (struct request *)((char *)call - offsetof(struct request, call));
    const bool commit = request->holds_task->commit;
    request->holds_task->is_decided = reply->tag == TAG_outcome_reply;
    if (!request->holds_task->is_decided || reply->u.outcome_reply.committed == commit)
        settle(request, commit, on_settled);
    else if (commit || config_has_others(request->services->config))
        refuse_contradiction(request);
    else
        settle(request, true, on_committed);
}

static void settle(struct request *request, bool commit,
                   void (*done)(void *ctx, const struct bucket_holds *buckets))
{
    struct holds_task *task = request->holds_task;
    task->job = coordinator_settle(
        request->services->coordinator, &task->transaction_id, commit,
        &(struct holds_request){
            .deadline_ms = deadline_in(request, LIST_WAIT_MS), .ctx = request, .done = done});
}

/* A bucket reports a corrupt prepare as ERR_READ. A single node can't repair it. */
static void on_committed(void *ctx, const struct bucket_holds *buckets)
{
    struct request *request = ctx;
    bool is_corrupt = false, rest_is_stored = true;
    for (uint32_t i = 0; i < request->services->config->bucket.count; i++) {
        is_corrupt |= buckets[i].error == ERR_READ;
        rest_is_stored &= buckets[i].error == ERR_READ || buckets[i].error == ERR_OK;
    }
    request->holds_task->accepts_part = is_corrupt && rest_is_stored;
    if (request->holds_task->accepts_part)
        settle(request, false, on_settled);
    else
        refuse_contradiction(request);
}

static void refuse_contradiction(struct request *request)
{
    const bool commit = request->holds_task->commit;
    struct buf *error = &request->services->error;
    buf_clear(error, 4096);
    buf_printf(error, "bucket %u knows that this transaction is %s: it can't be %s",
               request->call.bucket, commit ? "aborted" : "committed",
               commit ? "committed" : "aborted");
    request_error(request, "ERR", buf_span(error));
    end(request);
}

/* Replies with the number of locks that have ended. If none has, a bucket's failure says why.
 * Another bucket that fails may keep its part, unless the deciding one can tell it the outcome. */
static void on_settled(void *ctx, const struct bucket_holds *buckets)
{
    struct request *request = ctx;
    const struct holds_task *task = request->holds_task;
    const uint32_t bucket_count = request->services->config->bucket.count;
    uint64_t ended = 0;
    uint32_t failed = bucket_count;
    for (uint32_t i = 0; i < bucket_count; i++)
        ended += buckets[i].error == ERR_OK ? buckets[i].total : 0;
    for (uint32_t i = 0; i < bucket_count; i++) {
        const bool is_stored = buckets[i].error == ERR_EXISTS;
        const bool is_expected =
            is_stored ? task->accepts_part : task->is_decided || i == request->call.bucket;
        if (buckets[i].error != ERR_OK && (ended == 0 || !is_expected) &&
            (failed == bucket_count || is_stored))
            failed = i;
    }
    if (failed == bucket_count) {
        resp_number(request_out(request), (int64_t)ended);
    } else {
        struct buf *error = &request->services->error;
        const enum err err = buckets[failed].error;
        buf_clear(error, 4096);
        buf_printf(error, "bucket %u: %s", failed,
                   err == ERR_EXISTS ? "the transaction's events are stored: it can't be aborted"
                                     : err_text(err));
        if (ended > 0)
            buf_printf(error, err == ERR_EXISTS
                                  ? ". Other buckets have discarded their parts, so it is stored "
                                    "in part"
                                  : ". Other buckets have settled their parts: repeat this, with "
                                    "the same outcome, when that one is back");
        request_error(request, err == ERR_EXISTS ? "ERR" : err_code(err), buf_span(error));
    }
    end(request);
}

static void end(struct request *request)
{
    free(request->holds_task);
    request_done(request);
}

static void cancel(struct request *request)
{
    if (request->holds_task->job != NULL)
        coordinator_forget(request->holds_task->job);
    router_cancel(request->services->router, &request->call);
    free(request->holds_task);
}
