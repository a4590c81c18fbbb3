/* Handles XREADGROUP. A pass reads the command's keys, its `sources`, one after another. For a key
 * of all partitions the buckets are asked one after another too, from a random one on, and the
 * first that has events gives the key's whole answer. So a delivery is one entry in one log with
 * one lease, and nothing is merged. A key with an id instead of `>` reads the consumer's pending
 * events (claims.c).
 *
 * With BLOCK, an empty pass puts the read to sleep in each key's wait queue
 * (netd/subscriptions/line.h).
 *
 * Each delivery, and each request that may have made one, is noted as a *gift*. If it doesn't reach
 * the client's reply, it is returned to its bucket, which knows it by the request's token. */
#include <stdlib.h>

#include "common/assert.h"
#include "netd/commands/block.h"
#include "netd/commands/groups/work.h"
#include "netd/resp/entry.h"

/* A read that blocks for less than this asks all buckets: their news might come too late for it. */
#define NEWS_MS_MAX 100u

struct source {
    struct waiter waiter; /* used only with BLOCK */
    struct group_work *work;
    struct key key;
    bool is_new;             /* the key's id is > */
    struct group_place from; /* otherwise, where its history is read from */
};

struct gift {
    uint32_t source, bucket;
    bool answered; /* the events are in the reply */
};

struct group_reading {
    uint64_t count, flags, token, idle_ms;
    struct event_form form; /* FIELDS */
    struct buf out;         /* the keys that have an answer */
    uint32_t found;
    struct buf gifts; /* struct gift */
    bool trusts_news, slept, delivered;
    uint64_t charged; /* the bytes charged to the memory of blocked reads */

    /* A pass goes through the sources from `at` up to `end`. */
    uint32_t at, end;
    bool heard;         /* some bucket has answered in it, or will tell its news */
    bool failed;        /* some bucket has failed */
    struct msg failure; /* the reply of the first one that has failed */
    struct buf failure_text;

    /* The next fields describe the buckets of the current source. */
    struct buf drained; /* bool for each: it has nothing more, or has failed */
    uint32_t turn, asked, full;
    bool is_starved; /* one has events, and no room for them because of other groups */

    uint32_t source_count;
    struct source sources[];
};

/* A GROUP_RETURN in flight. Nobody waits for its answer. */
struct returning {
    struct call call;
    struct buf texts;
};

static group_starter start;
static bool take_sources(struct group_work *work, struct args *args);
static enum handled take_fields(struct group_work *work, const struct xread_args *xread);
static void begin_pass(struct group_work *work, uint32_t first, uint32_t end);
static void read_source(struct group_work *work);
static uint32_t pick_bucket(const struct group_reading *reading, uint32_t count);
static void ask_next_bucket(struct group_work *work);
static void on_answer(struct call *call, const struct msg *reply);
static void on_events(struct group_work *work, const struct msg_group_reply *reply);
static void on_failure(struct group_work *work, const struct msg *reply);
static void on_own(struct group_work *work);
static void end_source(struct group_work *work);
static void begin_entries(struct group_work *work, uint64_t count);
static void refuse(struct group_work *work, const struct msg_group_reply *reply);
static void end_pass(struct group_work *work);
static void answer(struct request *request);
static void sleep_all(struct group_work *work);
static void woken(struct waiter *waiter);
static void release(struct group_work *work);
static void give_back(struct group_work *work, const struct gift *gift);
static void on_returned(struct call *call, const struct msg *reply);

static bool is_over(const struct request *request)
{
    return request->expires_ms != 0 && services_now_ms(request->services) >= request->expires_ms;
}

/* Events that were read with NOACK can't be returned to their bucket, so no error may replace
 * them. */
static bool must_deliver(const struct group_reading *reading)
{
    return (reading->flags & GROUP_NO_ACK) != 0 && reading->gifts.len > 0 && reading->found > 0;
}

enum handled cmd_xreadgroup(struct request *request, struct args *args)
{
    return group_start(request, args, start);
}

static enum handled start(struct group_work *work, struct args *args)
{
    struct request *request = work->request;
    struct services *services = request->services;
    struct xread_args xread;
    if (!args_xreadgroup(args, &xread))
        return HANDLED_FAILED;
    uint32_t count = args->left / 2;
    if (!lookups_fit(count, args->error))
        return HANDLED_TOO_BIG;
    struct group_reading *reading = calloc(1, sizeof *reading + count * sizeof(struct source));
    ASSERT(reading != NULL);
    work->reading = reading;
    work->release = release;
    reading->source_count = count;
    reading->count =
        min_u64(xread.count > 0 ? (uint64_t)xread.count : UINT64_MAX, GROUP_EVENTS_MAX);
    reading->flags = xread.no_ack ? GROUP_NO_ACK : 0;
    reading->token = work->req.token;
    if (!args_group_name(&xread.names, &work->req.group) ||
        !args_consumer(&xread.names, &work->req.consumer) || !take_sources(work, args))
        return HANDLED_FAILED;
    reading->flags |= xread.claims ? GROUP_TAKE_IDLE : 0;
    const enum handled handled = xread.form.count > 0 ? take_fields(work, &xread) : HANDLED_PASSED;
    if (handled != HANDLED_PASSED)
        return handled;
    reading->idle_ms = (uint64_t)xread.idle_ms;
    request->expires_ms = block_until(services, (uint64_t)xread.block_ms);
    request->blocks = xread.block;
    reading->flags |= xread.block ? GROUP_WAKE : 0;
    reading->trusts_news = xread.block && (xread.block_ms == 0 || xread.block_ms >= NEWS_MS_MAX);
    request->replies->blocked += request->blocks;
    for (uint32_t i = 0; request->blocks && i < count; i++) {
        group_set_key(work, &reading->sources[i].key);
        if (reading->sources[i].is_new)
            lines_join(&services->lines, work->req.key, work->req.group,
                       xread.claims ? reading->idle_ms + 1 : 0, &reading->sources[i].waiter);
    }
    begin_pass(work, 0, count);
    return HANDLED_LATER;
}

static bool take_sources(struct group_work *work, struct args *args)
{
    struct group_reading *reading = work->reading;
    uint32_t count = reading->source_count;
    struct args ids = {.at = args->at + count, .left = count, .error = args->error};
    for (struct source *source = reading->sources; source < reading->sources + count; source++) {
        *source = (struct source){.waiter.woken = woken, .work = work};
        if (!args_group_key(args, work->request->services->config->partition.count, &source->key))
            return false;
        if (args_take_word(&ids, "$"))
            return args_fail(args, "The $ ID is meaningless in the context of XREADGROUP: you want "
                                   "to read the history of this consumer by specifying a proper "
                                   "ID, or use the > ID to get new messages. The $ ID would just "
                                   "return an empty result set.");
        source->is_new = args_take_word(&ids, ">");
        if (!source->is_new && !args_place_after(&ids, &source->key, &source->from))
            return false;
    }
    return true;
}

/* Takes the option FIELDS, whose replies have tickets: ids with the token of one delivery. */
static enum handled take_fields(struct group_work *work, const struct xread_args *xread)
{
    struct group_reading *reading = work->reading;
    for (uint32_t i = 0; i < reading->source_count; i++) {
        if (!reading->sources[i].is_new)
            return command_refuse(work->request, "ERR", "FIELDS goes only with the ID >");
    }
    reading->form = xread->form;
    reading->form.proto = (uint8_t)work->request->proto;
    reading->flags |= GROUP_COUNTS;
    return HANDLED_PASSED;
}

/* --- a pass --- */

static void begin_pass(struct group_work *work, uint32_t first, uint32_t end)
{
    struct group_reading *reading = work->reading;
    reading->at = first;
    reading->end = end;
    reading->heard = false;
    reading->failed = false;
    read_source(work);
}

static void read_source(struct group_work *work)
{
    struct group_reading *reading = work->reading;
    uint64_t bytes_max = work->request->services->config->network.reply_bytes;
    while (reading->at < reading->end && reading->sources[reading->at].is_new &&
           reading->out.len >= bytes_max)
        reading->at++;
    if (reading->at == reading->end) {
        end_pass(work);
        return;
    }
    struct source *source = &reading->sources[reading->at];
    group_set_key(work, &source->key);
    work->req.token = reading->token + reading->at;
    work->req.bytes = bytes_max - min_u64(bytes_max - 1, reading->out.len);
    if (!source->is_new) {
        work->req.idle_ms = 0;
        /* An ordered group redelivers one event at a time. */
        work->wanted = source->key.kind == KEY_STREAM ? reading->count : 1;
        work->skip = must_deliver(reading) ? end_source : NULL;
        group_claim_own(work, source->from, on_own);
        return;
    }
    uint32_t first, count = group_buckets(work, &first);
    reading->drained.len = 0;
    buf_append_zeros(&reading->drained, count * sizeof(bool));
    reading->asked = reading->full = 0;
    reading->is_starved = false;
    uint32_t random = load_u32(services_random(work->request->services, sizeof random));
    reading->turn = random % count;
    ask_next_bucket(work);
}

/* A new command asks one bucket at least, so that the group knows its consumer. */
static uint32_t pick_bucket(const struct group_reading *reading, uint32_t count)
{
    const struct waiter *waiter = &reading->sources[reading->at].waiter;
    const bool *drained = BUF_ITEMS(const bool, &reading->drained);
    const uint32_t picked =
        waiter->line != NULL ? waiter_pick(waiter, drained, reading->turn) : LINE_NO_BUCKET;
    if (picked != LINE_NO_BUCKET || (reading->trusts_news && reading->asked > 0))
        return picked;
    for (uint32_t i = 0; i < count; i++) {
        if (!drained[(reading->turn + i) % count])
            return (reading->turn + i) % count;
    }
    return LINE_NO_BUCKET;
}

/* Asks the next bucket in turn. One whose filter has found nothing yet, but which has more to
 * search, is asked again after the others. */
static void ask_next_bucket(struct group_work *work)
{
    struct group_reading *reading = work->reading;
    struct request *request = work->request;
    struct services *services = request->services;
    uint32_t first, count = group_buckets(work, &first);
    struct waiter *waiter = &reading->sources[reading->at].waiter;
    reading->turn = pick_bucket(reading, count);
    if (reading->turn == LINE_NO_BUCKET || (reading->asked >= count && is_over(request))) {
        if (reading->is_starved)
            refuse(work, &(struct msg_group_reply){.outcome = GROUP_BUCKET_FULL});
        else
            end_source(work);
        return;
    }
    if (waiter->line != NULL)
        waiter_ask(waiter, reading->turn);
    reading->asked++;
    work->req.op = GROUP_READ;
    work->req.flags = reading->flags;
    work->req.count = reading->count;
    work->req.idle_ms = reading->idle_ms;
    work->req.places = (struct span){0};
    request->writing = true;
    request->call.done = on_answer;
    request->call.deadline_ms =
        services_now_ms(services) + services->config->network.request_timeout_ms;
    request->call.msg = (struct msg){.tag = TAG_group_req, .u.group_req = work->req};
    router_submit(services->router, first + reading->turn, &request->call);
}

static void on_answer(struct call *call, const struct msg *reply)
{
    struct request *request = (struct request *)((char *)call - offsetof(struct request, call));
    struct group_work *work = request->group;
    struct group_reading *reading = work->reading;
    struct waiter *waiter = &reading->sources[reading->at].waiter;
    const struct msg_group_reply *said =
        reply->tag == TAG_group_reply ? &reply->u.group_reply : NULL;
    bool gave = said != NULL && said->found.len > 0;
    request->writing = false;
    if (gave || (said == NULL && call->sent))
        BUF_PUSH(struct gift, &reading->gifts, ((struct gift){reading->at, call->bucket, false}));
    if (waiter->line != NULL)
        waiter_note(waiter, said);
    if (request->replies == NULL || request->replies->client->closing) {
        group_end(work);
        return;
    }
    reading->heard |= said != NULL || (waiter->line != NULL && waiter_expects_news(waiter));
    if (gave) {
        on_events(work, said);
        return;
    }
    /* The last two outcomes say that too many events are pending: in this group, or in all groups
     * of the bucket. A count of 0 then means that other groups alone are the cause. */
    bool full = said != NULL && said->outcome >= GROUP_FULL;
    uint32_t count = (uint32_t)BUF_COUNT(bool, &reading->drained);
    reading->full += full;
    reading->is_starved |= full && said->count == 0;
    if (said == NULL) {
        on_failure(work, reply);
    } else if (said->outcome != GROUP_DONE && (!full || reading->full == count)) {
        refuse(work, said);
        return;
    }
    BUF_ITEMS(bool, &reading->drained)[reading->turn] = said == NULL || !said->more;
    reading->turn = (reading->turn + 1) % count;
    ask_next_bucket(work);
}

static void on_events(struct group_work *work, const struct msg_group_reply *reply)
{
    struct group_reading *reading = work->reading;
    struct rec_stored_event event;
    uint64_t count = 0;
    for (struct span list = reply->found; rec_next_stored_event(&list, &event) == ERR_OK;)
        count++;
    begin_entries(work, count);
    struct span idle_list = reply->idle;
    for (struct span list = reply->found; rec_next_stored_event(&list, &event) == ERR_OK;) {
        const size_t at = reading->out.len;
        struct rec_group_idle idle = {0};
        const bool is_counted = rec_next_group_idle(&idle_list, &idle) == ERR_OK;
        if (reading->form.count > 0) {
            group_write_delivery(work, &reading->out, &reading->form, &event,
                                 min_u64(idle.deliveries + 1, INT64_MAX));
            continue;
        }
        group_write_event(work, &reading->out, &event);
        if (is_counted)
            reply_entry_extend(&reading->out, at, idle.idle_ms, idle.deliveries);
    }
    /* An earlier question to this bucket that has failed was repeated by this one. */
    struct gift *gifts = BUF_ITEMS(struct gift, &reading->gifts);
    for (size_t i = 0; i < BUF_COUNT(struct gift, &reading->gifts); i++)
        gifts[i].answered |=
            gifts[i].source == reading->at && gifts[i].bucket == work->request->call.bucket;
    end_source(work);
}

/* Notes the pass's first failure, and goes on: a bucket that can't answer holds back only its own
 * events. */
static void on_failure(struct group_work *work, const struct msg *reply)
{
    struct group_reading *reading = work->reading;
    if (reading->failed)
        return;
    reading->failed = true;
    reading->failure = *reply;
    if (reply->tag != TAG_fail_reply)
        return;
    reading->failure_text.len = 0;
    buf_append_span(&reading->failure_text, reply->u.fail_reply.text);
    reading->failure.u.fail_reply.text = buf_span(&reading->failure_text);
}

static void on_own(struct group_work *work)
{
    begin_entries(work, work->entry_count);
    buf_append_span(&work->reading->out, buf_span(&work->entries));
    end_source(work);
}

static void end_source(struct group_work *work)
{
    struct waiter *waiter = &work->reading->sources[work->reading->at++].waiter;
    if (waiter->line != NULL)
        waiter_has_asked(waiter);
    read_source(work);
}

/* RESP2 has pairs in an array, where it has all other maps flat. */
static void begin_entries(struct group_work *work, uint64_t count)
{
    struct buf *out = &work->reading->out;
    work->reading->found++;
    if (work->request->proto != 3)
        resp_array(out, 2);
    resp_bulk(out, work->key.text);
    resp_array(out, count);
}

static void refuse(struct group_work *work, const struct msg_group_reply *reply)
{
    struct request *request = work->request;
    struct buf *text = &request->services->error;
    buf_clear(text, 4096);
    if (must_deliver(work->reading) || (reply->outcome >= GROUP_FULL && work->reading->found > 0)) {
        end_source(work); /* A later command gets the error. */
        return;
    }
    if (reply->outcome == GROUP_FULL) {
        buf_printf(text, "group ");
        text_quote(text, work->req.group);
        buf_printf(text, " has %lu unacknowledged events: XACK them (groups.max_pending)",
                   reply->count);
        if (work->key.kind != KEY_STREAM)
            buf_printf(text, "; parked events count too, and those that wait behind them");
    } else if (reply->outcome == GROUP_BUCKET_FULL) {
        buf_printf(text, "the groups of a bucket have %u unacknowledged events: XACK them",
                   GROUP_PENDING_MAX);
        buf_printf(text, "; INFO groups shows which groups have them, pending or parked%s",
                   PER_BUCKET_ADVICE);
    } else if (work->reading->slept && reply->outcome != GROUP_TOO_MANY) {
        buf_printf(text, "the consumer group this client was blocked on no longer exists");
    }
    if (text->len == 0)
        group_refuse(work, reply->outcome);
    else
        request_error(request, reply->outcome >= GROUP_FULL ? "MAXSIZE" : "NOGROUP",
                      buf_span(text));
    group_end(work);
}

/* Replies, or blocks. A blocking read ignores a bucket's temporary failure, one with an error
 * class, if another bucket was heard. A full disk doesn't count as temporary. */
static void end_pass(struct group_work *work)
{
    struct group_reading *reading = work->reading;
    struct request *request = work->request;
    const struct msg *failure = &reading->failure;
    uint64_t error = failure->tag == TAG_fail_reply ? failure->u.fail_reply.error : ERR_READ;
    bool passes = error < ERR_COUNT && error != ERR_FULL && reading->heard &&
                  err_class((enum err)error) != ERR_CLASS_NONE;
    if (reading->found == 0 && reading->failed && !(request->blocks && passes)) {
        request_error_reply(request, failure);
        group_end(work);
    } else if (reading->found == 0 && request->blocks && !is_over(request)) {
        sleep_all(work);
    } else {
        answer(request);
    }
}

static void answer(struct request *request)
{
    struct group_reading *reading = request->group->reading;
    struct buf *out = request_out(request);
    if (reading->found == 0)
        resp_null_array(out, request->proto);
    else if (request->proto == 3)
        resp_map(out, 3, reading->found);
    else
        resp_array(out, reading->found);
    buf_append_span(out, buf_span(&reading->out));
    reading->delivered = true;
    group_end(request->group);
}

/* --- BLOCK --- */

static void sleep_all(struct group_work *work)
{
    struct group_reading *reading = work->reading;
    struct request *request = work->request;
    /* A key's name is kept as an argument, and by its line. */
    const uint64_t bytes = reading->source_count * (sizeof(struct source) + 2 * STREAM_ID_LEN_MAX);
    if (!reading->slept && !block_has_room(request, bytes)) {
        block_refuse(request);
        return;
    }
    hubs_charge(request->services->hubs, (int64_t)(bytes - reading->charged));
    reading->charged = bytes;
    reading->slept = true;
    block_enter(request, answer);
    for (uint32_t i = 0; i < reading->source_count && request->asleep; i++)
        waiter_sleep(&reading->sources[i].waiter);
}

static void woken(struct waiter *waiter)
{
    struct source *source = (struct source *)waiter;
    struct group_reading *reading = source->work->reading;
    uint32_t at = (uint32_t)(source - reading->sources);
    block_end(source->work->request);
    reading->trusts_news = true;
    for (uint32_t i = 0; i < reading->source_count; i++)
        waiter_get_up(&reading->sources[i].waiter);
    begin_pass(source->work, at, at + 1);
}

/* --- the end --- */

static void release(struct group_work *work)
{
    struct group_reading *reading = work->reading;
    for (size_t i = 0; i < BUF_COUNT(struct gift, &reading->gifts); i++) {
        const struct gift *gift = BUF_ITEMS(struct gift, &reading->gifts) + i;
        if (!gift->answered || !reading->delivered)
            give_back(work, gift);
    }
    for (uint32_t i = 0; i < reading->source_count; i++)
        waiter_get_up(&reading->sources[i].waiter);
    for (uint32_t i = 0; i < reading->source_count; i++)
        waiter_leave(&reading->sources[i].waiter);
    hubs_charge(work->request->services->hubs, -(int64_t)reading->charged);
    buf_release(&reading->out);
    buf_release(&reading->gifts);
    buf_release(&reading->failure_text);
    buf_release(&reading->drained);
    free(reading);
}

static void give_back(struct group_work *work, const struct gift *gift)
{
    struct services *services = work->request->services;
    struct returning *returning = calloc(1, sizeof *returning);
    ASSERT(returning != NULL);
    struct buf *texts = &returning->texts;
    struct span group = work->req.group, consumer = work->req.consumer;
    key_print(&work->reading->sources[gift->source].key, texts);
    size_t key_len = texts->len;
    buf_append_span(texts, group);
    buf_append_span(texts, consumer);
    returning->call = (struct call){
        .done = on_returned,
        .deadline_ms = services_now_ms(services) + services->config->network.request_timeout_ms,
        .msg = {.tag = TAG_group_req,
                .u.group_req = {.op = GROUP_RETURN,
                                .key = span_of(texts->ptr, key_len),
                                .group = span_of(texts->ptr + key_len, group.len),
                                .consumer = span_of(texts->ptr + key_len + group.len, consumer.len),
                                .token = work->reading->token + gift->source}}};
    router_submit(services->router, gift->bucket, &returning->call);
}

/* If the return has failed, the events come again when their lease has ended, or are claimed. */
static void on_returned(struct call *call, const struct msg *reply)
{
    struct returning *returning = (struct returning *)call;
    (void)reply;
    buf_release(&returning->texts);
    free(returning);
}
