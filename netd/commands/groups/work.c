/* Starts the commands for consumer groups, and asks their buckets. A `group_work` has a copy of the
 * arguments, and lives until the reply is written or the client leaves. It also has a random token,
 * by which a bucket recognises a repeated request. */
#include "netd/commands/groups/work.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/partition_map.h"
#include "netd/resp/entry.h"

/* XREADGROUP adds each key's index in the command to the token, which must not overflow. */
#define TOKEN_MAX (UINT32_MAX - LOOKUPS_MAX)

static struct group_work *work_new(const struct args *args);
static void cancel(struct request *request);
static int compare_tickets(const void *a, const void *b);
static void note_delivered(struct group_work *work, const struct rec_stored_event *event);
static void pack_places(struct group_work *work, struct buf *chunks);
static void send_all(struct group_work *work, group_step *answered);
static void on_answer(struct call *call, const struct msg *reply);
static void on_all(struct request *request);
static void print_no_group(const struct group_work *work, struct buf *out);

/* The places that go to a bucket in one request. */
struct chunk {
    uint32_t bucket;
    size_t at, len; /* a byte range of work->packed */
};

enum handled group_start(struct request *request, struct args *args, group_starter *start)
{
    struct services *services = request->services;
    struct group_work *work = work_new(args);
    work->request = request;
    work->req.token = 1 + load_u32(services_random(services, sizeof(uint32_t))) % TOKEN_MAX;
    work->req.bytes = services->config->network.reply_bytes;
    request->group = work;
    request->cancel = cancel;
    request->timed_as =
        strcmp(request->command->name, "XREADGROUP") == 0 ? CLASS_READ : CLASS_LOCAL;
    enum handled handled = start(work, &(struct args){.at = work->arguments,
                                                      .left = args->left,
                                                      .error = args->error,
                                                      .doubts = args->doubts});
    if (handled != HANDLED_LATER)
        group_free(work);
    return handled;
}

void group_end(struct group_work *work)
{
    struct request *request = work->request;
    group_free(work);
    request_done(request);
}

void group_free(struct group_work *work)
{
    lookups_cancel(work->request);
    if (work->release != NULL)
        work->release(work);
    work->request->group = NULL;
    work->request->cancel = NULL;
    buf_release(&work->key_text);
    buf_release(&work->places);
    buf_release(&work->packed);
    buf_release(&work->tickets);
    buf_release(&work->entries);
    free(work);
}

static struct group_work *work_new(const struct args *args)
{
    struct group_work *work = calloc(1, sizeof *work + resp_args_size(args->at, args->left));
    ASSERT(work != NULL);
    resp_args_copy(work->arguments, args->at, args->left);
    return work;
}

static void cancel(struct request *request)
{
    group_free(request->group);
}

bool group_take_names(struct group_work *work, struct args *args)
{
    struct key key;
    if (!args_group_key(args, work->request->services->config->partition.count, &key))
        return false;
    group_set_key(work, &key);
    return args_group_name(args, &work->req.group);
}

void group_set_key(struct group_work *work, const struct key *key)
{
    work->key = *key;
    work->key_text.len = 0;
    key_print(key, &work->key_text);
    work->req.key = buf_span(&work->key_text);
}

bool group_take_tickets(struct group_work *work, struct args *args)
{
    struct rec_group_ticket tickets[GROUP_EVENTS_MAX];
    size_t count = 0;
    for (; args_is_ticket(args) && count < GROUP_EVENTS_MAX; count++) {
        struct rec_group_ticket *ticket = &tickets[count];
        if (!args_ticket(args, &work->key, ticket))
            return false;
        BUF_PUSH(struct group_place, &work->places,
                 ((struct group_place){(uint32_t)ticket->partition, ticket->number}));
    }
    if (count == 0)
        return true;
    if (args_is_ticket(args) || args_is_entry_id(args)) {
        buf_printf(args->error, "expected either ids, or at most %u tickets", GROUP_EVENTS_MAX);
        return false;
    }
    qsort(tickets, count, sizeof *tickets, compare_tickets);
    for (size_t i = 0; i < count; i++)
        rec_pack_group_ticket(&work->tickets, &tickets[i]);
    work->req.tickets = buf_span(&work->tickets);
    return true;
}

static int compare_tickets(const void *a, const void *b)
{
    const struct rec_group_ticket *x = a, *y = b;
    return place_compare(&(struct group_place){(uint32_t)x->partition, x->number},
                         &(struct group_place){(uint32_t)y->partition, y->number});
}

/* --- questions --- */

uint32_t group_buckets(const struct group_work *work, uint32_t *ret_first)
{
    uint32_t count = work->request->services->config->bucket.count;
    bool all = work->key.kind == KEY_OF_GROUPS;
    *ret_first = all ? 0 : bucket_of(work->key.partition, count);
    return all ? count : 1;
}

void group_ask(struct group_work *work, group_step *answered)
{
    uint32_t first, count = group_buckets(work, &first);
    lookups_end(work->request);
    struct lookup *lookups = lookups_new(work->request, count);
    for (uint32_t i = 0; i < count; i++) {
        lookups[i].bucket = first + i;
        lookups[i].call.msg.u.group_req = work->req;
    }
    send_all(work, answered);
}

void group_ask_places(struct group_work *work, group_step *answered)
{
    struct buf list = {0};
    pack_places(work, &list);
    const struct chunk *chunks = BUF_ITEMS(struct chunk, &list);
    uint32_t count = (uint32_t)BUF_COUNT(struct chunk, &list);
    lookups_end(work->request);
    struct lookup *lookups = lookups_new(work->request, count);
    for (uint32_t i = 0; i < count; i++) {
        struct msg_group_req *req = &lookups[i].call.msg.u.group_req;
        lookups[i].bucket = chunks[i].bucket;
        *req = work->req;
        req->count = GROUP_EVENTS_MAX;
        req->bytes = max_u64(req->bytes / count, 1);
        req->places = chunks[i].len > 0 ? span_of(work->packed.ptr + chunks[i].at, chunks[i].len)
                                        : (struct span){0};
    }
    buf_release(&list);
    send_all(work, answered);
}

static int by_bucket(const void *a, const void *b, void *bucket_count)
{
    const struct group_place *x = a, *y = b;
    uint32_t count = *(const uint32_t *)bucket_count;
    int order = (int)bucket_of(x->partition, count) - (int)bucket_of(y->partition, count);
    return order != 0 ? order : place_compare(x, y);
}

/* Packs the places into chunks, each for one bucket. Without any place there is still one chunk, so
 * that a missing group is noticed. */
static void pack_places(struct group_work *work, struct buf *chunks)
{
    uint32_t bucket_count = work->request->services->config->bucket.count, in_chunk = 0;
    struct buf sorted = {0};
    buf_append_span(&sorted, buf_span(&work->places));
    struct group_place *places = BUF_ITEMS(struct group_place, &sorted);
    size_t count = BUF_COUNT(struct group_place, &sorted);
    if (count > 1)
        qsort_r(places, count, sizeof *places, by_bucket, &bucket_count);
    struct chunk chunk = {0};
    (void)group_buckets(work, &chunk.bucket);
    work->packed.len = 0;
    for (size_t i = 0; i < count; i++) {
        uint32_t bucket = bucket_of(places[i].partition, bucket_count);
        if (i > 0 && place_compare(&places[i - 1], &places[i]) == 0)
            continue;
        if (in_chunk == GROUP_EVENTS_MAX || (in_chunk > 0 && bucket != chunk.bucket)) {
            BUF_PUSH(struct chunk, chunks, chunk);
            chunk.at = work->packed.len;
            in_chunk = 0;
        }
        place_pack(&work->packed, places[i]);
        chunk.bucket = bucket;
        chunk.len = work->packed.len - chunk.at;
        in_chunk++;
    }
    BUF_PUSH(struct chunk, chunks, chunk);
    buf_release(&sorted);
}

static void send_all(struct group_work *work, group_step *answered)
{
    struct request *request = work->request;
    for (uint32_t i = 0; i < request->lookup_count; i++) {
        request->lookups[i].partition = LOOKUP_BUCKET;
        request->lookups[i].call.msg.tag = TAG_group_req;
    }
    work->answered = answered;
    request->cancel = cancel;
    lookups_send(request, on_answer, on_all);
}

static void on_answer(struct call *call, const struct msg *reply)
{
    struct lookup *lookup = lookup_of_call(call);
    lookup_keep(lookup, reply);
    if (reply->tag == TAG_group_reply) {
        buf_append_span(&lookup->body, reply->u.group_reply.found);
        lookup->answer.u.group_reply.found = buf_span(&lookup->body);
    }
    lookup_finish(lookup);
}

static void on_all(struct request *request)
{
    request->group->answered(request->group);
}

/* --- answers --- */

bool group_outcome(struct group_work *work, uint64_t *ret_outcome)
{
    if (!lookups_succeeded(work->request, TAG_group_reply))
        return false;
    *ret_outcome = GROUP_DONE;
    for (uint32_t i = 0; i < work->request->lookup_count && *ret_outcome == GROUP_DONE; i++)
        *ret_outcome = group_answer(work, i)->outcome;
    return true;
}

bool group_succeeded(struct group_work *work)
{
    uint64_t outcome;
    if (!group_outcome(work, &outcome))
        return false;
    if (outcome != GROUP_DONE)
        group_refuse(work, outcome);
    return outcome == GROUP_DONE;
}

void group_refuse(struct group_work *work, uint64_t outcome)
{
    struct buf *text = &work->request->services->error;
    const struct msg_group_req *req = &work->req;
    const char *code = "MAXSIZE";
    buf_clear(text, 4096);
    if (outcome == GROUP_TOO_MANY && req->op == GROUP_CREATE) {
        buf_printf(text, "a bucket has at most %u consumer groups: XGROUP DESTROY one%s",
                   GROUPS_MAX, PER_BUCKET_ADVICE);
    } else if (outcome == GROUP_TOO_MANY) {
        buf_printf(text,
                   "the groups of a bucket have at most %u consumers: XGROUP DELCONSUMER those "
                   "that have left" PER_BUCKET_ADVICE,
                   GROUP_CONSUMERS_MAX);
    } else if (outcome == GROUP_NO_KEY &&
               (req->op <= GROUP_DROP_CONSUMER || req->op == GROUP_CONFIGURE)) {
        code = "ERR";
        buf_printf(text, "The XGROUP subcommand requires the key to exist. Note that for CREATE "
                         "you may want to use the MKSTREAM option to create an empty stream "
                         "automatically.");
    } else {
        code = "NOGROUP";
        print_no_group(work, text);
    }
    request_error(work->request, code, buf_span(text));
}

/* Words the NOGROUP error, for which Redis has three texts, depending on the command. */
static void print_no_group(const struct group_work *work, struct buf *out)
{
    const char *command = work->request->command->name;
    bool of_key = strcmp(command, "XGROUP") == 0 || strcmp(command, "XINFO") == 0;
    buf_printf(out, of_key ? "No such consumer group '" : "No such key '");
    buf_append_span(out, of_key ? work->req.group : work->key.text);
    buf_printf(out, of_key ? "' for key name '" : "' or consumer group '");
    buf_append_span(out, of_key ? work->key.text : work->req.group);
    buf_printf(out, work->reading != NULL ? "' in XREADGROUP with GROUP option" : "'");
    if (work->key.kind == KEY_OF_GROUPS)
        buf_printf(out,
                   " (XGROUP CREATE makes it, or completes it where only some buckets have it)");
}

uint64_t group_sum(const struct group_work *work)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < work->request->lookup_count; i++)
        sum += group_answer(work, i)->count;
    return sum;
}

void group_write_id(struct buf *out, const struct key *key, struct group_place place)
{
    if (key->kind == KEY_OF_GROUPS)
        reply_entry_id_among_all(out, place.partition, place.number);
    else
        reply_entry_id(out, place.number);
}

void group_write_event(struct group_work *work, struct buf *out,
                       const struct rec_stored_event *event)
{
    if (work->key.kind == KEY_OF_GROUPS)
        reply_entry_among_all(out, event);
    else
        reply_entry(out, work->key.kind == KEY_PARTITION, event);
    note_delivered(work, event);
}

void group_write_delivery(struct group_work *work, struct buf *out, const struct event_form *form,
                          const struct rec_stored_event *event, uint64_t deliveries)
{
    struct entry_id id = {work->key.kind == KEY_STREAM ? event->version : event->sequence, 1};
    char ticket[64];
    if (work->key.kind == KEY_OF_GROUPS)
        id = (struct entry_id){event->partition, event->sequence + 1};
    (void)snprintf(ticket, sizeof ticket, "%lu-%lu@%lx", id.number, id.sub, work->req.token);
    resp_array(out, 3);
    resp_bulk_str(out, ticket);
    resp_number(out, (int64_t)deliveries);
    struct rec_stored_event named = *event; /* buckets leave out the name that the key has */
    if (work->key.kind == KEY_STREAM)
        named.stream = work->key.name;
    reply_event(out, form, &named);
    note_delivered(work, event);
}

static void note_delivered(struct group_work *work, const struct rec_stored_event *event)
{
    struct services *services = work->request->services;
    services->stats.events_read++;
    if (config_has_others(services->config))
        session_saw(&work->request->replies->client->session, (uint32_t)event->partition,
                    event->sequence + 1);
}
