/* Simulates the users of a netd, the process that serves clients, who work with tags, in the
 * cluster simulator. They put tags on events, read by queries, and decide: they append under the
 * condition that no matching event has come since they read. This file only generates the load,
 * which cl_oracle_tags.c judges.
 *
 * A "reading" is a finished query, kept as the condition that a later append to its key uses. A
 * query has items, of which an event must match one. A name is an event type, a position is an
 * event's number in the global order, and chances are in millionths.
 *
 * A `tx` is one append, which is `invalid` if the store must refuse it. A filter is a packed list
 * of words, in which FILTER_ITEM begins an item. A mark is a tag that only one event has, by which
 * cl_oracle_erase.c searches the disks for erased tags. */
#include "common/position.h"
#include "tests/sim/cluster/cl_client_internal.h"
#include "tests/sim/cluster/cl_internal.h"
#include "tests/sim/cluster/model_tags.h"

#define COMMON_TAGS 3U
#define NAMES       4U
#define ITEMS_MAX   3U
/* The chance that an event matches the condition of its own transaction, so that deciders
 * compete. */
#define SELF_CHANCE   600000U
#define MARK_CHANCE   300000U
#define DECIDE_CHANCE 700000U

static void add_condition(struct cl_client *client, struct tx *tx, uint32_t stream);
static struct cl_reading *find_reading(struct cl_client *client, const struct uuid *key,
                                       bool is_used);
static uint64_t draw_position(struct cl_client *client, uint32_t partition);
static const struct filter *invent_query(struct cl_client *client, uint32_t stream);
static void add_items(struct cl_client *client, struct buf *words);
static void print_tag(struct cl_client *client, struct buf *out);
static struct span draw_name(struct cl_client *client);
static void match_first_item(const struct filter *filter, struct span *name, struct buf *tags);
static void decide(void *ctx, uint64_t stream);

/* Tags need a later data format than positions, so they wait until positions are on. */
static bool has_tags(const struct cl_client *client)
{
    return client->model->has_tags && client->positions.are_on;
}

static void add_word(struct buf *words, enum filter_kind kind, struct span text)
{
    rec_pack_filter_word(words, &(struct rec_filter_word){.kind = kind, .text = text});
}

static void begin_tag(struct buf *tags)
{
    if (tags->len > 0)
        buf_append(tags, ",", 1);
}

void tags_init(struct cl_client *client)
{
    client->tags.prng = prng_fork(cl_prng(client->cluster, CL_TAGS));
}

/* --- appends --- */

void tags_add_conditions(struct cl_client *client, struct tx *tx, uint32_t stream)
{
    struct prng *prng = &client->tags.prng;
    if (!has_tags(client))
        return;
    struct cl_reading *reading = find_reading(client, &tx->key, false);
    if (reading != NULL) {
        reading->is_used = true;
        tx->conditions[tx->condition_count++] = reading->condition;
    } else if (prng_chance(prng, client->workload->tags.condition_chance)) {
        add_condition(client, tx, stream);
    }
    if (tx->condition_count > 0 && prng_chance(prng, 150000))
        add_condition(client, tx, stream);
    if (tx->condition_count > 0 && prng_chance(prng, client->workload->invalid_chance)) {
        tx->conditions[0].after = POSITION_MAX - 1; /* no bucket has come so far */
        tx->invalid = true;
    }
}

void tags_add_to_event(struct cl_client *client, struct tx *tx, uint32_t i)
{
    struct prng *prng = &client->tags.prng;
    struct tx_event *event = &tx->events[i];
    struct buf tags = {0};
    if (!has_tags(client))
        return;
    struct span name = draw_name(client);
    if (tx->condition_count > 0 && prng_chance(prng, SELF_CHANCE / (i + 1)))
        match_first_item(tx->conditions[0].filter, &name, &tags);
    if (prng_chance(prng, client->workload->tags.event_chance)) {
        for (uint64_t count = prng_range(prng, 1, 3); count > 0; count--) {
            begin_tag(&tags);
            print_tag(client, &tags);
        }
    }
    if (tags.len > 0 && prng_chance(prng, MARK_CHANCE)) {
        begin_tag(&tags);
        model_print_tag_mark(tx, i, &tags);
    }
    if (prng_chance(prng, 800000)) {
        event->name_at = tx_add_bytes(tx, name);
        event->name_len = (uint32_t)name.len;
    }
    event->tags_at = tx_add_bytes(tx, buf_span(&tags));
    event->tags_len = (uint32_t)tags.len;
    tx->invalid |= event->metadata_len + event->payload_len + event->tags_len >
                   client->cluster->swarm.config.event_bytes_max;
    buf_release(&tags);
}

/* Returns a copy of a stored transaction, with the same event ids but other tags on one event, or
 * NULL. The store must refuse it, and not take it for a retry. */
struct tx *tags_copy_with_others(struct cl_client *client, const struct tx *original)
{
    struct prng *prng = &client->tags.prng;
    /* The bucket can compare only the id of a deleted event, so it might miss the difference. */
    if (!has_tags(client) || client->workload->delete_chance > 0 || !prng_chance(prng, 500000))
        return NULL;
    struct tx *tx = model_add_tx(client->model, original->events[0].stream, original->count);
    tx->copy_of = original->index;
    memcpy(tx->events, original->events, tx->count * sizeof *tx->events);
    (void)tx_add_bytes(tx, buf_span(&original->bytes));
    struct tx_event *event = &tx->events[prng_below(prng, tx->count)];
    event->tags_at = tx_add_bytes(tx, span_str("?"));
    event->tags_len = event->tags_len == 0 || prng_chance(prng, 500000);
    return tx;
}

void tags_pack_conditions(const struct tx *tx, struct buf *out)
{
    for (uint32_t i = 0; i < tx->condition_count; i++)
        rec_pack_condition(out,
                           &(struct rec_condition){.after = tx->conditions[i].after,
                                                   .filter = tx->conditions[i].filter->packed});
}

/* Adds a condition that counts from a reading that was used before, from the beginning, or from
 * some event on. */
static void add_condition(struct cl_client *client, struct tx *tx, uint32_t stream)
{
    struct prng *prng = &client->tags.prng;
    const struct cl_reading *reading = find_reading(client, &tx->key, true);
    struct tx_condition *condition = &tx->conditions[tx->condition_count++];
    if (reading != NULL && prng_chance(prng, 300000)) {
        *condition = reading->condition;
        return;
    }
    condition->filter = invent_query(client, stream);
    condition->after = prng_chance(prng, 400000) ? 0 : draw_position(client, tx->partition);
}

/* Returns the key's newest reading that is used or unused, as asked, or NULL. */
static struct cl_reading *find_reading(struct cl_client *client, const struct uuid *key,
                                       bool is_used)
{
    struct cl_tags *own = &client->tags;
    for (uint64_t age = 1; age <= min_u64(own->reading_count, CL_READINGS); age++) {
        struct cl_reading *reading = &own->readings[(own->reading_count - age) % CL_READINGS];
        if (reading->is_used == is_used && uuid_equal(&reading->key, key))
            return reading;
    }
    return NULL;
}

/* Draws a position at a committed event or just before it, often at one of the last four. */
static uint64_t draw_position(struct cl_client *client, uint32_t partition)
{
    struct prng *prng = &client->tags.prng;
    const struct model *model = client->model;
    const struct partition_log *log = &model->partitions[partition];
    if (log->known == 0)
        return 0;
    const uint64_t back = prng_chance(prng, 600000) ? min_u64(log->known, 4) : log->known;
    const uint64_t sequence = log->known - 1 - prng_below(prng, back);
    if (model->txs[log->slots[sequence].tx]->position == 0)
        return 0;
    return model_position_at(model, partition, sequence) - prng_below(prng, 2);
}

/* --- filters --- */

const struct filter *tags_invent_filter(struct cl_client *client, struct prng *prng)
{
    const struct filter *plain = model_invent_filter(client->model, prng);
    if (!client->model->has_tags || prng_chance(&client->tags.prng, 300000))
        return plain;
    struct buf words = {0};
    if (prng_chance(&client->tags.prng, 200000))
        buf_append_span(&words, plain->packed);
    add_items(client, &words);
    const struct filter *filter = model_keep_filter(client->model, buf_span(&words));
    buf_release(&words);
    return filter;
}

/* Invents a query over the partition key of this stream. */
static const struct filter *invent_query(struct cl_client *client, uint32_t stream)
{
    struct prng *prng = &client->tags.prng;
    const struct model_stream *named = &client->model->streams[stream];
    struct buf words = {0};
    if (prng_chance(prng, 100000))
        add_word(&words, FILTER_PLAIN, span_of(named->name, named->name_len));
    add_word(&words, FILTER_KEY, span_of(named->key.bytes, sizeof named->key.bytes));
    if (prng_chance(prng, 930000))
        add_items(client, &words);
    const struct filter *filter = model_keep_filter(client->model, buf_span(&words));
    buf_release(&words);
    return filter;
}

static void add_items(struct cl_client *client, struct buf *words)
{
    struct prng *prng = &client->tags.prng;
    struct buf tag = {0};
    for (uint64_t items = PICK(prng, 1, 1, 1, 2, ITEMS_MAX); items > 0; items--) {
        uint64_t tags = PICK(prng, 0, 1, 1, 1, 1, 2, 2);
        uint64_t names = tags == 0 || prng_chance(prng, 300000) ? prng_range(prng, 1, 2) : 0;
        add_word(words, FILTER_ITEM, (struct span){0});
        for (; names > 0; names--)
            add_word(words, FILTER_ITEM_NAME, draw_name(client));
        for (; tags > 0; tags--) {
            tag.len = 0;
            print_tag(client, &tag);
            add_word(words, FILTER_ITEM_TAG, buf_span(&tag));
        }
    }
    buf_release(&tag);
}

/* Prints a random tag. Some tags are prefixes of others. */
static void print_tag(struct cl_client *client, struct buf *out)
{
    struct prng *prng = &client->tags.prng;
    const uint64_t count = prng_chance(prng, 500000) ? COMMON_TAGS : client->workload->tags.count;
    buf_printf(out, CL_TAG_HEAD "%lu", prng_below(prng, count));
}

/* Draws an event type. The first is the most frequent, and the last one is also a tag. */
static struct span draw_name(struct cl_client *client)
{
    static const char *const names[NAMES] = {"Joined", "Left", "Join", CL_TAG_HEAD "1"};
    struct prng *prng = &client->tags.prng;
    return span_str(names[prng_below(prng, prng_range(prng, 1, NAMES))]);
}

/* Gives an event the type and tags with which it matches the filter's first item. */
static void match_first_item(const struct filter *filter, struct span *name, struct buf *tags)
{
    struct span words = filter->packed;
    struct rec_filter_word word;
    uint32_t items = 0;
    while (items <= 1 && words.len > 0 && rec_next_filter_word(&words, &word) == ERR_OK) {
        items += word.kind == FILTER_ITEM;
        if (word.kind == FILTER_ITEM_NAME)
            *name = word.text;
        if (word.kind == FILTER_ITEM_TAG) {
            begin_tag(tags);
            buf_append_span(tags, word.text);
        }
    }
}

/* --- queries --- */

void tags_turn(struct cl_client *client)
{
    struct cluster *cluster = client->cluster;
    struct prng *prng = &client->tags.prng;
    if (!has_tags(client) || client->finish != FINISH_NOT)
        return;
    for (uint64_t count = prng_range(prng, 1, client->workload->batch);
         count > 0 && client->request_count < client->workload->window; count--) {
        if (cluster->ops >= cluster->swarm.ops ||
            !prng_chance(prng, client->workload->tags.query_chance))
            continue;
        cluster->ops++;
        client_send(client, tags_invent_query(client));
    }
}

struct cl_request *tags_invent_query(struct cl_client *client)
{
    struct prng *prng = &client->tags.prng;
    const uint32_t stream = (uint32_t)prng_below(prng, client->model->written_count);
    const uint32_t partition = client->model->streams[stream].partition;
    const bool reverse = prng_chance(prng, 250000);
    const uint64_t edge = prng_chance(prng, 500000) ? 0 : draw_position(client, partition);
    struct msg_scan_partition_req scan = {
        .from = !reverse ? edge + 1 : (edge > 0 ? edge : POSITION_MAX),
        .to = reverse ? 0 : POSITION_MAX,
        .reverse = reverse,
        .count = prng_chance(prng, 700000) ? 1000 : prng_range(prng, 1, 10),
        .bytes = prng_chance(prng, 700000) ? SCAN_CHUNK_BYTES : prng_range(prng, 1, 4000),
        .watermark = UINT64_MAX,
        .filter = invent_query(client, stream)->packed,
        .by_position = 1};
    return request_new_scan(client, stream, &scan);
}

/* Keeps a forward page as a reading, and often decides on it. Now and then that is an incomplete
 * page, whose `position` must be just as reliable. That field promises that no further match will
 * be stored at or below it. */
void tags_on_page(struct cl_request *request, const struct msg_events_reply *page)
{
    struct cl_client *client = request->client;
    struct cl_tags *own = &client->tags;
    const struct msg_scan_partition_req *scan = &request->call.msg.u.scan_partition_req;
    if (scan->reverse || (page->more && !prng_chance(&own->prng, 100000)))
        return;
    own->readings[own->reading_count++ % CL_READINGS] = (struct cl_reading){
        .key = client->model->streams[request->stream].key,
        .condition = {.after = max_u64(page->position, scan->from - 1),
                      .filter = model_keep_filter(client->model, scan->filter)}};
    if (prng_chance(&own->prng, DECIDE_CHANCE))
        sched_after(&client->cluster->sched, 1, decide, client, request->stream);
}

static void decide(void *ctx, uint64_t stream)
{
    struct cl_client *client = ctx;
    if (client->finish != FINISH_NOT || client->request_count >= client->workload->window)
        return;
    const bool has_token = prng_chance(&client->tags.prng, client->workload->given_chance);
    const struct tx *tx = request_invent_tx_of(client, (uint32_t)stream);
    client->cluster->ops++;
    client_send(client, request_new_append(client, tx, has_token ? APPEND_GIVEN_ID : 0));
    netd_flush(client);
}
