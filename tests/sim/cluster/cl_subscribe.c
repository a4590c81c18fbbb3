/* The users' subscriptions. The real ones push messages; here each must be the next event of its
 * source: none is missing, none comes twice, whatever happens to nodes, links and buffers. */
#include <stdlib.h>

#include "common/assert.h"
#include "tests/sim/cluster/cl_client_internal.h"

#define FULL_CHANCE 20000u

static void add_source(struct cl_subscription *sub, uint32_t partition, uint32_t stream);
static void subscribe(struct cl_subscription *sub);
static void activate(struct cl_subscription *sub);
static void end(struct cl_subscription *sub);
static void read_message(struct cl_subscription *sub);
static void read_position(struct cl_subscription *sub, const char *text);
static void move(struct cl_subscription *sub, struct cl_source *source, uint64_t position);
static struct cl_source *find_source(struct cl_subscription *sub, const struct tx *tx, uint32_t i);
static uint64_t position_at(const struct cl_client *client, const struct cl_source *source,
                            uint64_t sequence);

/* Events that its filter doesn't pass, and trimmed ones of a stream. */
static bool may_pass_over(const struct cl_subscription *sub)
{
    return sub->filter != NULL || (sub->of_streams && sub->client->workload->delete_chance > 0);
}

void subscriptions_init(struct cl_client *client)
{
    struct prng *prng = &client->prng;
    const struct model *model = client->model;
    for (uint32_t i = 0; i < 2; i++)
        client->subscriptions[i] = (struct cl_subscription){
            .client = client,
            .of_streams = i == 1,
            .filter = prng_chance(&client->filter_prng, 400000)
                          ? tags_invent_filter(client, &client->filter_prng)
                          : NULL};
    for (uint32_t s = 0; s < model->stream_count; s++) {
        if (prng_chance(prng, client->workload->follow_chance))
            add_source(&client->subscriptions[0], model->streams[s].partition, NO_STREAM);
        if (prng_chance(prng, client->workload->follow_chance))
            add_source(&client->subscriptions[1], model->streams[s].partition, s);
    }
}

/* Partitions once each, and ascending. */
static void add_source(struct cl_subscription *sub, uint32_t partition, uint32_t stream)
{
    uint32_t at = sub->source_count;
    while (at > 0 && !sub->of_streams && sub->sources[at - 1].partition >= partition)
        at--;
    if (at < sub->source_count && !sub->of_streams && sub->sources[at].partition == partition)
        return;
    memmove(&sub->sources[at + 1], &sub->sources[at],
            (sub->source_count++ - at) * sizeof sub->sources[0]);
    sub->sources[at] = (struct cl_source){.partition = partition,
                                          .stream = stream,
                                          .latest = prng_chance(&sub->client->prng, 300000)};
}

void subscriptions_release(struct cl_client *client)
{
    for (uint32_t i = 0; i < 2; i++) {
        end(&client->subscriptions[i]);
        buf_release(&client->subscriptions[i].message);
    }
}

void subscriptions_turn(struct cl_client *client)
{
    const struct cl_workload *workload = client->workload;
    struct prng *prng = &client->prng;
    for (uint32_t i = 0; i < 2; i++) {
        struct cl_subscription *sub = &client->subscriptions[i];
        read_message(sub);
        bool moves = client->finish == FINISH_NOT && workload->move_mean_ns > 0 &&
                     prng_below(prng, workload->move_mean_ns) < workload->think_ns;
        if (moves)
            end(sub);
        else if (sub->subscription == NULL && sub->source_count > 0)
            subscribe(sub);
        if (sub->subscription == NULL || !sub->subscription->active)
            continue;
        if (sub->cursor > 0)
            subscription_acknowledge(sub->subscription, sub->cursor - 1);
        sub->full = false;
        subscription_resume(sub->subscription);
    }
}

void subscription_begin_anew(struct cl_subscription *sub)
{
    read_message(sub);
    end(sub);
    for (uint32_t i = 0; i < sub->source_count; i++)
        sub->sources[i].latest = true;
    if (sub->source_count > 0)
        subscribe(sub);
}

/* From where it was, or anew. */
static void subscribe(struct cl_subscription *sub)
{
    struct cl_client *client = sub->client;
    struct partition_source_args partitions[MODEL_STREAMS_MAX];
    struct stream_source_args streams[MODEL_STREAMS_MAX];
    struct subscribe_args args = {.window = prng_range(&client->prng, 1, 100),
                                  .consistency = freshness_choose_start(sub),
                                  .count = sub->source_count};
    struct uuid id = {0};
    if (sub->filter != NULL)
        buf_append_span(&args.filter, sub->filter->packed);
    for (uint32_t i = 0; i < sub->source_count; i++) {
        const struct cl_source *source = &sub->sources[i];
        struct start_args start = {.latest = source->latest, .position = source->next};
        if (sub->of_streams) {
            const struct model_stream *stream = &client->model->streams[source->stream];
            streams[i] =
                (struct stream_source_args){.stream = span_of(stream->name, stream->name_len),
                                            .key_given = true,
                                            .key = stream->key,
                                            .start = start};
        } else {
            partitions[i] =
                (struct partition_source_args){.partition = source->partition, .start = start};
        }
    }
    if (sub->of_streams)
        args.streams = streams;
    else
        args.partitions = partitions;
    sub->subscription = subscription_new(client->netd.hubs, sub, &id, 3, &args, args.window,
                                         client->netd.config.partition.count,
                                         netd_now_ms(client) + client->workload->patience_ns / MS);
    buf_release(&args.filter);
    if (sub->subscription->waiting == 0)
        activate(sub);
}

void subscription_created(void *ctx, struct subscription *subscription, enum err err)
{
    struct cl_subscription *sub = subscription->owner;
    (void)ctx;
    if (err == ERR_OK)
        activate(sub);
    else
        end(sub);
}

static void activate(struct cl_subscription *sub)
{
    const struct oracle *oracle = sub->client->cluster->oracle;
    struct buf answer = {0};
    sub->cursor = 0;
    for (uint32_t i = 0; i < sub->source_count; i++) {
        struct cl_source *source = &sub->sources[i];
        source->known = oracle_committed(oracle, source->partition);
        if (!freshness_is_owed(sub->client, &source->demand, true))
            source->demand.least = 0;
    }
    subscription_activate(sub->subscription, &answer, 1);
    buf_release(&answer);
}

static void end(struct cl_subscription *sub)
{
    if (sub->subscription != NULL)
        subscription_free(sub->subscription);
    sub->subscription = NULL;
}

/* --- messages --- */

/* It is asked before each message: what is there is the one before. */
struct buf *subscription_push_room(void *ctx, void *owner)
{
    struct cl_subscription *sub = owner;
    (void)ctx;
    read_message(sub);
    sub->full = sub->full || prng_chance(&sub->client->prng, FULL_CHANCE);
    return sub->full ? NULL : &sub->message;
}

static void read_message(struct cl_subscription *sub)
{
    static const char head[] = ">4\r\n+message\r\n+00000000-0000-0000-0000-000000000000\r\n:";
    static const char position_head[] =
        ">4\r\n+position\r\n+00000000-0000-0000-0000-000000000000\r\n";
    static const char map[] = "\r\n%11\r\n+event_id\r\n+"; /* as long with tags */
    struct cl_client *client = sub->client;
    struct trace *trace = &client->cluster->trace;
    struct uuid id;
    uint32_t i;
    if (sub->message.len == 0 || trace->failed)
        return;
    buf_append(&sub->message, "", 1);
    if (strncmp((char *)sub->message.ptr, position_head, strlen(position_head)) == 0) {
        read_position(sub, (char *)sub->message.ptr + strlen(position_head));
        return;
    }
    char *end;
    uint64_t cursor = strtoull((char *)sub->message.ptr + strlen(head), &end, 10);
    bool ok = uuid_parse(span_of(end + strlen(map), UUID_TEXT_LEN), &id);
    const struct tx *tx = ok ? model_find_event(client->model, &id, &i) : NULL;
    struct cl_source *source = tx != NULL ? find_source(sub, tx, i) : NULL;
    sub->message.len = 0;
    if (source == NULL || !tx->placed || cursor != sub->cursor++) {
        trace_fail(trace, "[subscriptions] client %u: message %lu is none that it waits for",
                   client->index, cursor);
        return;
    }
    uint64_t position = sub->of_streams ? tx->events[i].version : tx->first_seq + i;
    move(sub, source, position);
    source->latest = false;
    source->next = position + 1;
}

/* The position of a source, whose events before it were passed over. */
static void read_position(struct cl_subscription *sub, const char *text)
{
    struct cl_source *found = NULL;
    uint64_t number = strtoull(text + 1, NULL, 10);
    const char *name = strchr(text, '\n') + 1;
    uint32_t count = 0;
    for (uint32_t i = 0; i < sub->source_count; i++) {
        struct cl_source *source = &sub->sources[i];
        bool named = source->partition == number;
        if (sub->of_streams) {
            const struct model_stream *stream = &sub->client->model->streams[source->stream];
            named = stream->name_len == number && strncmp(name, stream->name, number) == 0;
        }
        found = named ? source : found;
        count += named;
    }
    if (sub->of_streams)
        name = strchr(name, '\n') + 1;
    uint64_t position = strtoull(name + 1, NULL, 10);
    sub->message.len = 0;
    if (count > 1) /* streams of several keys may share a name */
        return;
    if (found == NULL || sub->filter == NULL) {
        trace_fail(
            &sub->client->cluster->trace,
            "[subscriptions] client %u: the position of %lu is told, which it doesn't follow",
            sub->client->index, number);
        return;
    }
    move(sub, found, position);
    found->latest = false;
    found->next = position;
}

/* The next event, or what is passed over, comes up to this position. */
static void move(struct cl_subscription *sub, struct cl_source *source, uint64_t position)
{
    struct cl_client *client = sub->client;
    struct trace *trace = &client->cluster->trace;
    uint64_t from = source->next;
    bool right = may_pass_over(sub) ? position >= from : position == from;
    if (source->latest) {
        bool known = client->model->partitions[source->partition].known >= source->known;
        from = known ? position_at(client, source, source->known) : position;
        right = may_pass_over(sub) || position <= from;
        if (known && position < position_at(client, source, source->demand.least))
            trace_fail(trace, "[fresh reads] client %u: LATEST of p%u is %lu, which was old then",
                       client->index, source->partition, position);
    }
    if (!right)
        trace_fail(trace, "[subscriptions] client %u: event %lu of %s (p%u) comes, %lu is next",
                   client->index, position,
                   sub->of_streams ? client->model->streams[source->stream].name : "all",
                   source->partition, source->next);
    else if (may_pass_over(sub))
        oracle_on_passed_over(client->cluster->oracle, sub->filter, source->partition,
                              source->stream, from, position);
}

static struct cl_source *find_source(struct cl_subscription *sub, const struct tx *tx, uint32_t i)
{
    for (uint32_t s = 0; s < sub->source_count; s++) {
        struct cl_source *source = &sub->sources[s];
        if (sub->of_streams ? source->stream == tx->events[i].stream
                            : source->partition == tx->partition)
            return source;
    }
    return NULL;
}

/* Of the source's first event that has this sequence or a higher one. */
static uint64_t position_at(const struct cl_client *client, const struct cl_source *source,
                            uint64_t sequence)
{
    return source->stream == NO_STREAM
               ? sequence
               : model_stream_count(client->model, source->stream, sequence);
}

const struct cl_source *subscriptions_find_behind(const struct cl_client *client)
{
    for (uint32_t i = 0; i < 2; i++) {
        const struct cl_subscription *sub = &client->subscriptions[i];
        for (uint32_t s = 0; s < sub->source_count; s++) {
            const struct cl_source *source = &sub->sources[s];
            uint64_t all = position_at(
                client, source, oracle_committed(client->cluster->oracle, source->partition));
            uint64_t next =
                source->latest ? position_at(client, source, source->known) : source->next;
            bool misses = next != all;
            if (misses && may_pass_over(sub))
                misses = client->model->partitions[source->partition].known <
                             oracle_committed(client->cluster->oracle, source->partition) ||
                         model_count_passing(client->model, sub->filter, source->partition,
                                             source->stream, next, all)
                                 .least > 0;
            if (sub->subscription == NULL || misses)
                return source;
        }
    }
    return NULL;
}
