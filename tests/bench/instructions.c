/* Appends, gets, XRANGEs and scans with fixed input: the clients' commands are parsed, a bucket on
 * a disk in memory carries them out, and its answers are rendered. tests/bench/instructions counts
 * the instructions of each function whose name begins with count_; it handles EVENTS events. */
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/bucket.h"
#include "common/assert.h"
#include "common/config.h"
#include "netd/commands/args.h"
#include "netd/resp/events.h"
#include "netd/routing/clock.h"
#include "tests/sim/prng.h"
#include "tests/unit/bucketd/mem_disk.h"

#define EVENTS     4096u
#define STREAMS    64u
#define PARTITIONS 16u
#define PAYLOAD    200u
#define FIRST_MS   1700000000000u
/* Of the events that one XRANGE asks for. */
#define RANGE            10u
#define RANGES_OF_STREAM ((EVENTS / STREAMS + RANGE - 1) / RANGE)
#define RANGES           (STREAMS * RANGES_OF_STREAM)
/* Bytes that come from a socket at a time. */
#define READ_BYTES 16384u
/* Longer than any event with its keys. */
#define REPLY_BYTES_MAX (EVENTS * 1024u)

#define COUNTED __attribute__((noinline)) static void

struct work {
    struct mem_disk *mem;
    struct env_ops env_ops;
    struct disk_ops disk_ops;
    struct bucket *bucket;
    struct resp_reader *reader;
    struct prng prng;
    struct config config;
    struct node_clock clock;
    struct buf commands; /* from the client */
    struct buf requests; /* to the bucket */
    struct buf replies;  /* from the bucket */
    struct buf answers;  /* to the client */
    struct buf events, error;
    struct uuid ids[EVENTS];
};

static struct work work;
static const struct event_form event_map = {.kind = FORM_MAP, .proto = 3};

/* The next command's arguments, behind its name. */
static bool next_command(struct span *commands, struct args *ret_args)
{
    const struct resp_arg *at;
    const char *error;
    uint32_t count;
    enum err err;
    while ((err = resp_reader_next(work.reader, &at, &count, &error)) == ERR_AGAIN) {
        if (commands->len == 0)
            return false;
        size_t room;
        uint8_t *to = resp_reader_room(work.reader, READ_BYTES, &room);
        size_t len = min_u64(min_u64(room, READ_BYTES), commands->len);
        memcpy(to, commands->ptr, len);
        resp_reader_fed(work.reader, len);
        *commands = span_of(commands->ptr + len, commands->len - len);
    }
    ASSERT(err == ERR_OK && count > 1);
    *ret_args = (struct args){.at = at + 1, .left = count - 1, .error = &work.error};
    return true;
}

COUNTED count_append_parse(void)
{
    struct span commands = buf_span(&work.commands);
    struct args args;
    for (uint32_t i = 0; next_command(&commands, &args); i++) {
        struct append_args event;
        ASSERT(args_append(&args, &event));
        struct uuid key = event.partition_key;
        struct clock_reading now = {.wall_ns = (FIRST_MS + i) * NS_PER_MS + NS_PER_MS / 2};
        uint64_t proposal = node_clock_propose(&work.clock, position_lane(0, 1), 1, now);
        work.events.len = 0;
        rec_pack_new_event(&work.events, &(struct rec_new_event){.event_id = work.ids[i],
                                                                 .timestamp_ms = FIRST_MS + i,
                                                                 .stream = event.stream,
                                                                 .name = event.name,
                                                                 .payload = event.payload});
        msg_pack_append_req(&work.requests,
                            &(struct msg_append_req){.req_id = i,
                                                     .partition = uuid_hash(&key) % PARTITIONS,
                                                     .partition_key = key,
                                                     .transaction_id = work.ids[i],
                                                     .count = 1,
                                                     .events = buf_span(&work.events),
                                                     .proposal = proposal});
    }
}

/* `together`: so many requests reach the bucket in each turn of its loop. Two links take turns, so
 * that the replies of each turn begin with `reached`, as a frame does. */
static void carry_out(uint32_t together)
{
    struct span requests = buf_span(&work.requests);
    for (uint32_t i = 1, link = 1; requests.len > 0; i++) {
        struct msg msg;
        ASSERT(msg_unpack(&requests, &msg) == ERR_OK);
        bucket_on_message(work.bucket, link, &msg);
        if (i % together != 0 && requests.len > 0)
            continue;
        link ^= 3;
        do {
            bucket_turn(work.bucket);
            mem_disk_settle(work.mem);
        } while (!bucket_idle(work.bucket));
    }
}

COUNTED count_append_store(void)
{
    carry_out(16);
}

static void next_reply(struct span *replies, struct msg *ret_msg)
{
    ASSERT(msg_unpack(replies, ret_msg) == ERR_OK);
    if (ret_msg->tag != TAG_reached)
        return;
    node_clock_learn(&work.clock, ret_msg->u.reached.position);
    ASSERT(msg_unpack(replies, ret_msg) == ERR_OK);
}

COUNTED count_append_render(void)
{
    struct span replies = buf_span(&work.replies);
    for (struct msg msg; replies.len > 0;) {
        next_reply(&replies, &msg);
        ASSERT(msg.tag == TAG_append_reply);
        struct msg_append_reply *reply = &msg.u.append_reply;
        struct rec_appended_event event;
        ASSERT(rec_next_appended_event(&reply->events, &event) == ERR_OK && event.position != 0);
        reply_append(&work.answers, 3,
                     &(struct append_result){.event_id = work.ids[reply->req_id],
                                             .partition_key = work.ids[reply->req_id],
                                             .sequence = reply->first_sequence,
                                             .version = event.version,
                                             .timestamp_ms = event.timestamp_ms,
                                             .position = event.position});
    }
}

COUNTED count_get_parse(void)
{
    struct span commands = buf_span(&work.commands);
    struct args args;
    for (uint32_t i = 0; next_command(&commands, &args); i++) {
        struct uuid id;
        ASSERT(args_uuid(&args, "event id", &id) && args_end(&args));
        msg_pack_get_req(&work.requests,
                         &(struct msg_get_req){.req_id = i,
                                               .event_id = id,
                                               .partition = uuid_hash(&id) % PARTITIONS});
    }
}

COUNTED count_get_read(void)
{
    carry_out(4);
}

/* XRANGE name first last. */
COUNTED count_range_parse(void)
{
    struct span commands = buf_span(&work.commands);
    struct args args;
    while (next_command(&commands, &args)) {
        struct key key;
        struct entry_range range;
        ASSERT(args_readable_key(&args, PARTITIONS, &key) &&
               args_entry_range(&args, false, &range) && args_end(&args));
        msg_pack_scan_stream_req(&work.requests,
                                 &(struct msg_scan_stream_req){.partition = key.partition,
                                                               .partition_key = key.partition_key,
                                                               .stream = key.name,
                                                               .from = range.from,
                                                               .to = range.to,
                                                               .count = INT64_MAX,
                                                               .bytes = SCAN_CHUNK_BYTES,
                                                               .watermark = UINT64_MAX});
    }
}

/* Not as many together as gets: the compiler would make one function of both. */
COUNTED count_range_read(void)
{
    carry_out(2);
}

static void render_events(const struct event_form *form, uint64_t replies_count)
{
    uint64_t count = 0;
    struct span replies = buf_span(&work.replies);
    for (struct msg msg; replies.len > 0;) {
        next_reply(&replies, &msg);
        ASSERT(msg.tag == TAG_events_reply);
        enum err err;
        count += reply_events(&work.answers, form, msg.u.events_reply.events, UINT64_MAX, &err);
        ASSERT(err == ERR_OK);
        replies_count--;
    }
    ASSERT(count == EVENTS && replies_count == 0);
}

COUNTED count_get_render(void)
{
    render_events(&event_map, EVENTS);
}

COUNTED count_range_render(void)
{
    render_events(&(struct event_form){.kind = FORM_ENTRY, .proto = 2}, RANGES);
}

/* Each stream, whole. */
COUNTED count_scan_read(void)
{
    carry_out(1);
}

COUNTED count_scan_render(void)
{
    render_events(&event_map, STREAMS);
}

static struct buf *outbox(struct env *env, uint32_t link)
{
    (void)env, (void)link;
    return &work.replies;
}

/* The disk's own work isn't what is counted. */
static enum err sync_nothing(struct disk *disk, struct file *file)
{
    (void)disk, (void)file;
    return ERR_OK;
}

static void start(void)
{
    work.config.node.count = 1;
    node_clock_init(&work.clock, &work.config);
    work.mem = mem_disk_new();
    work.env_ops = *work.mem->env.ops;
    work.env_ops.outbox = outbox;
    work.mem->env.ops = &work.env_ops;
    work.disk_ops = *work.mem->disk.ops;
    work.disk_ops.sync = sync_nothing;
    work.mem->disk.ops = &work.disk_ops;
    work.bucket = bucket_new(&(struct bucket_config){.bucket_count = 1,
                                                     .partition_count = PARTITIONS,
                                                     .cluster_id = {{1}},
                                                     .segment_bytes = 512u << 10,
                                                     .event_bytes_max = 1u << 20,
                                                     .transaction_bytes_max = 1u << 20,
                                                     .cache_bytes = 4u << 20,
                                                     .index_cache_bytes = 1u << 20},
                             &work.mem->env);
    ASSERT(bucket_open(work.bucket) == ERR_OK);
    work.reader = resp_reader_new(&(struct resp_limits){.bulk_bytes_max = 1u << 20,
                                                        .arguments_max = 100,
                                                        .inline_bytes_max = 1024,
                                                        .request_bytes_max = 1u << 20});
    buf_reserve(&work.replies, REPLY_BYTES_MAX);
}

static struct span stream_of(uint32_t i, char text[static 32])
{
    return span_of(text, (size_t)snprintf(text, 32, "account-%u", i % STREAMS));
}

static void clear(void)
{
    work.commands.len = work.requests.len = work.replies.len = work.answers.len = 0;
}

static void write_appends(void)
{
    clear();
    for (uint32_t i = 0; i < EVENTS; i++) {
        char text[32];
        struct span stream = stream_of(i, text);
        struct uuid key = uuid_partition_key(stream);
        uint64_t payload[PAYLOAD / 8];
        for (uint32_t k = 0; k < PAYLOAD / 8; k++)
            payload[k] = prng_next(&work.prng);
        work.ids[i] = uuid_event_id(FIRST_MS + i, uuid_hash(&key), (uint8_t *)payload);
        resp_array(&work.commands, 5);
        resp_bulk_str(&work.commands, "EAPPEND");
        resp_bulk(&work.commands, stream);
        resp_bulk_str(&work.commands, "MoneyDeposited");
        resp_bulk_str(&work.commands, "PAYLOAD");
        resp_bulk(&work.commands, span_of(payload, sizeof payload));
    }
}

static void write_gets(void)
{
    clear();
    for (uint32_t i = 0; i < EVENTS; i++) {
        char id[UUID_TEXT_LEN];
        uuid_format(&work.ids[prng_below(&work.prng, EVENTS)], id);
        resp_array(&work.commands, 2);
        resp_bulk_str(&work.commands, "EGET");
        resp_bulk(&work.commands, span_of(id, sizeof id));
    }
}

/* So that each event is read once. */
static void write_ranges(void)
{
    clear();
    for (uint32_t i = 0; i < RANGES; i++) {
        char name[32], from[16], to[16];
        uint32_t first = i / STREAMS * RANGE;
        snprintf(from, sizeof from, "%u", first);
        snprintf(to, sizeof to, "%u", first + RANGE - 1);
        resp_array(&work.commands, 4);
        resp_bulk_str(&work.commands, "XRANGE");
        resp_bulk(&work.commands, stream_of(i, name));
        resp_bulk_str(&work.commands, from);
        resp_bulk_str(&work.commands, to);
    }
}

static void write_scans(void)
{
    clear();
    for (uint32_t i = 0; i < STREAMS; i++) {
        char text[32];
        struct span stream = stream_of(i, text);
        struct uuid key = uuid_partition_key(stream);
        msg_pack_scan_stream_req(
            &work.requests, &(struct msg_scan_stream_req){.partition = uuid_hash(&key) % PARTITIONS,
                                                          .partition_key = key,
                                                          .stream = stream,
                                                          .to = UINT64_MAX,
                                                          .count = UINT64_MAX,
                                                          .bytes = UINT64_MAX,
                                                          .watermark = UINT64_MAX});
    }
}

int main(void)
{
    start();
    write_appends();
    count_append_parse();
    count_append_store();
    count_append_render();
    write_gets();
    count_get_parse();
    count_get_read();
    count_get_render();
    write_ranges();
    count_range_parse();
    count_range_read();
    count_range_render();
    write_scans();
    count_scan_read();
    count_scan_render();
    printf("%u events\n", EVENTS);
    return 0;
}
