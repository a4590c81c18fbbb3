/* The queue of answers, and the pool of requests. */
#include "netd/clients/replies.h"

#include <stdlib.h>

#include "common/assert.h"
#include "netd/resp/resp.h"

#define POOL_COUNT_MAX 16384u
/* What a pooled request keeps of its buffers. */
#define KEEP_BYTES 2048u

_Static_assert(sizeof(struct request_append) >= sizeof(struct request_range), "see request_new");

static void request_free(struct request *request);
static void pop(struct replies *replies);

bool replies_must_wait(const struct replies *replies, enum command_class class)
{
    if (replies->blocked > 0 && class != CLASS_LOCAL)
        return true;
    switch (class) {
    case CLASS_LOCAL:
        return false;
    case CLASS_APPEND:
        return replies->in_flight[CLASS_READ] > 0 || replies->in_flight[CLASS_BARRIER] > 0 ||
               replies->with_steps > 0;
    case CLASS_READ:
        return replies->in_flight[CLASS_APPEND] > 0 || replies->in_flight[CLASS_BARRIER] > 0;
    case CLASS_BARRIER:
        return replies->first != NULL;
    }
    return false;
}

bool replies_must_wait_to_decide(const struct replies *replies, enum command_class class)
{
    const enum command_class other = class == CLASS_READ ? CLASS_APPEND : CLASS_READ;
    return replies->blocked > 0 || replies->in_flight[CLASS_BARRIER] > 0 ||
           replies->in_flight[other] > replies->deciding[other];
}

void replies_abandon(struct replies *replies)
{
    for (struct request *request = replies->first, *next; request != NULL; request = next) {
        next = request->next;
        request->replies = NULL;
        if (request->writing)
            continue;
        if (request->cancel != NULL)
            request->cancel(request);
        request_free(request);
    }
    replies->first = replies->last = NULL;
    hash_index_release(&replies->commit_keys);
}

static void drop_read(struct request *request)
{
    if (request->class != CLASS_READ || request->done || request->writing ||
        request->group != NULL || request->cancel == NULL)
        return;
    request->cancel(request);
    request->resume = request->sent = request->cancel = NULL;
    request_fail(request, err_code(ERR_BUSY),
                 span_str("this node is overloaded, and the connection was closed while the read "
                          "waited"));
}

/* The first one last: its end takes others out of the queue. */
void replies_drop_reads(struct replies *replies)
{
    if (replies->first == NULL)
        return;
    for (struct request *request = replies->first->next; request != NULL; request = request->next)
        drop_read(request);
    if (!replies->open)
        drop_read(replies->first);
}

struct request *request_new(struct replies *replies, enum command_class class, int proto)
{
    struct request_pool *pool = replies->pool;
    struct request *request = pool->first;
    if (request != NULL) {
        pool->first = request->next;
        pool->count--;
    } else {
        request = calloc(1, sizeof *request);
        ASSERT(request != NULL);
        request->lookup.request = request;
    }
    request->next = NULL;
    request->pool = pool;
    request->replies = replies;
    request->class = request->timed_as = class;
    request->proto = proto;
    request->read_ns = replies->read_ns;
    request->done = request->decides = request->has_steps = request->has_level = false;
    request->resume = request->sent = request->cancel = NULL;
    request->command = NULL;
    memset(&request->append, 0, sizeof request->append); /* the largest of the union */
    request->blocks = false;
    request->deadline_ms = 0;
    request->lookup.form = (struct event_form){.proto = (uint8_t)proto};
    request->lookup.new_only = false;
    if (replies->last != NULL)
        replies->last->next = request;
    else
        replies->first = request;
    replies->last = request;
    replies->pending++;
    if (class != CLASS_LOCAL)
        replies->in_flight[class]++;
    return request;
}

/* Back to the pool. It is in no queue and has no call in flight. */
static void request_free(struct request *request)
{
    struct request_pool *pool = request->pool;
    ASSERT(request->call.list == NULL && !request->writing && request->lookups == NULL &&
           !request->asleep && request->exec == NULL && request->group == NULL);
    buf_clear(&request->out, KEEP_BYTES);
    buf_clear(&request->bytes, KEEP_BYTES);
    buf_clear(&request->lookup.body, KEEP_BYTES);
    buf_clear(&request->trims, KEEP_BYTES);
    request->note.len = 0;
    if (pool->count >= POOL_COUNT_MAX) {
        buf_release(&request->out);
        buf_release(&request->bytes);
        buf_release(&request->lookup.body);
        buf_release(&request->trims);
        buf_release(&request->note);
        free(request);
        return;
    }
    request->next = pool->first;
    pool->first = request;
    pool->count++;
}

struct buf *request_out(struct request *request)
{
    struct replies *replies = request->replies;
    struct buf *out = replies != NULL && replies->first == request ? &replies->out : &request->out;
    request->reply_start = out->len;
    return out;
}

void request_error(struct request *request, const char *code, struct span text)
{
    replies_count_error(request->pool, code);
    resp_error(request_out(request), code, text);
}

void request_fail(struct request *request, const char *code, struct span text)
{
    request_error(request, code, text);
    request_done(request);
}

void request_error_reply(struct request *request, const struct msg *reply)
{
    if (reply->tag != TAG_fail_reply) {
        request_error(request, "READERR", span_str("the bucket's reply can't be read"));
        return;
    }
    const struct msg_fail_reply *fail = &reply->u.fail_reply;
    enum err err = fail->error < ERR_COUNT ? (enum err)fail->error : ERR_IO;
    request_error(request, err_code(err), fail->text);
}

void request_fail_reply(struct request *request, const struct msg *reply)
{
    request_error_reply(request, reply);
    request_done(request);
}

void request_done(struct request *request)
{
    struct replies *replies = request->replies;
    ASSERT(!request->done);
    request->done = true;
    if (replies == NULL) {
        request_free(request);
        return;
    }
    if (request->class != CLASS_LOCAL) {
        ASSERT(replies->in_flight[request->class] > 0);
        replies->in_flight[request->class]--;
        replies->deciding[request->class] -= request->decides;
        replies->with_steps -= request->has_steps;
    }
    bool first = replies->first == request;
    bool in_parts = first && replies->open; /* the beginning has left already */
    replies->open &= !first;
    replies->blocked -= request->blocks;
    if (request->class == CLASS_READ && !in_parts) {
        size_t end = first ? replies->out.len : request->out.len;
        replies->read_bytes =
            max_u64(replies->read_bytes - replies->read_bytes / 16, end - request->reply_start);
    }
    if (first)
        pop(replies);
    else
        replies->waiting_bytes += request->out.len;
    replies->on_done(replies, first);
}

/* Takes finished requests off the queue's head. */
static void pop(struct replies *replies)
{
    struct request *request;
    while ((request = replies->first) != NULL && request->done) {
        if (request->out.len > 0) {
            replies->waiting_bytes -= request->out.len;
            buf_append_span(&replies->out, buf_span(&request->out));
        }
        replies->first = request->next;
        if (replies->first == NULL)
            replies->last = NULL;
        replies->pending--;
        replies_answered(request);
        if (request->sent != NULL)
            request->sent(request);
        request_free(request);
    }
    replies_resume(replies);
}

void replies_count_error(struct request_pool *pool, const char *code)
{
    pool->errors++;
    for (unsigned i = 0; i < ERROR_CODES_MAX; i++) {
        struct error_count *known = &pool->codes[i];
        if (known->code != NULL && strcmp(known->code, code) != 0)
            continue;
        known->code = code;
        known->count++;
        return;
    }
}

void replies_resume(struct replies *replies)
{
    struct request *request = replies->first;
    if (request == NULL || request->resume == NULL)
        return;
    void (*resume)(struct request *) = request->resume;
    request->resume = NULL;
    resume(request);
}

void request_withdraw(struct request *request)
{
    struct replies *replies = request->replies;
    struct request *before = NULL;
    for (struct request *at = replies->first; at != request; at = at->next)
        before = at;
    ASSERT(replies->last == request && !request->done);
    replies->last = before;
    if (before != NULL)
        before->next = NULL;
    else
        replies->first = NULL;
    replies->pending--;
    if (request->class != CLASS_LOCAL)
        replies->in_flight[request->class]--;
    replies->deciding[request->class] -= request->decides;
    request_free(request);
}
