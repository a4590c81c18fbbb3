/* Turns lines into EAPPENDs, and sends them in pipelines until each is stored or one has failed. */
#include "supervisor/operator/append_batch.h"

#include <stdio.h>
#include <sys/random.h>

#include "common/assert.h"
#include "common/clock.h"
#include "common/limits.h"
#include "common/utf8.h"
#include "proto/client/commands.h"
#include "proto/key.h"
#include "supervisor/operator/interrupt.h"

#define BATCH_BYTES_MAX (16U << 20)
/* A node that is silent for so long after a signal is no longer waited for. */
#define SILENCE_MS 3000U

struct pipeline {
    struct batch_line *lines[BATCH_LINES_MAX];
    unsigned count;
};

static void heed_signals(struct resp_client *client);
static struct packed_command pack_command(const struct event_line *event, struct buf *out);
static bool is_event_id(struct span text, const struct uuid *key);
static bool plan_pipeline(struct append_batch *batch, unsigned *first, struct pipeline *pipeline);
static bool run_pipeline(struct append_batch *batch, const struct pipeline *pipeline);
static void add_to_pipeline(struct append_batch *batch, const struct batch_line *line,
                            unsigned link);
static void add_number(struct buf *command, uint64_t number);
static bool reconnect(struct append_batch *batch, uint64_t number);
static bool is_interrupted(struct append_batch *batch, uint64_t number);
static void take_reply(struct append_batch *batch, struct batch_line *line, bool is_first,
                       struct span reply);
static bool is_unknown(const struct batch_line *line, struct span text);

static bool begins_with(struct span text, const char *start)
{
    return text.len >= strlen(start) && memcmp(text.ptr, start, strlen(start)) == 0;
}

static bool contains(struct span text, const char *part)
{
    return memmem(text.ptr, text.len, part, strlen(part)) != NULL;
}

bool append_batch_open(struct append_batch *batch, const struct options *options)
{
    if (!connection_open(options, &batch->connection))
        return false;
    placeholders_init(&batch->placeholders, batch->connection.partition_count);
    batch->window = BATCH_LINES_MAX;
    heed_signals(&batch->connection.client);
    return true;
}

void append_batch_close(struct append_batch *batch)
{
    placeholders_release(&batch->placeholders);
    connection_close(&batch->connection);
    buf_release(&batch->commands);
    buf_release(&batch->pipeline);
    buf_release(&batch->error);
}

bool append_batch_add(struct append_batch *batch, uint64_t number, const struct event_line *event)
{
    batch->lines[batch->count++] = (struct batch_line){
        .number = number,
        .command = pack_command(event, &batch->commands),
        .version = event->version,
        .is_deletion = event_line_is_deletion(event),
        .outcome = LINE_PENDING,
    };
    const bool is_full = batch->count == BATCH_LINES_MAX || batch->commands.len > BATCH_BYTES_MAX;
    return !is_full || append_batch_send(batch);
}

bool append_batch_send(struct append_batch *batch)
{
    struct pipeline pipeline;
    unsigned first = 0;
    if (batch->error.len > 0)
        return false;
    while (plan_pipeline(batch, &first, &pipeline) && run_pipeline(batch, &pipeline))
        ;
    if (batch->error.len > 0)
        return false;
    for (unsigned i = 0; i < batch->count; i++)
        batch->stored += batch->lines[i].outcome == LINE_STORED;
    if (batch->count > 0)
        batch->stored_to = batch->lines[batch->count - 1].number;
    batch->count = 0;
    buf_clear(&batch->commands, BATCH_BYTES_MAX);
    return true;
}

bool append_batch_ask(struct append_batch *batch, uint64_t number, const struct span words[],
                      size_t count, struct span *ret_reply)
{
    while (!client_ask(&batch->connection.client, words, count, ret_reply)) {
        if (!reconnect(batch, number))
            return false;
    }
    return true;
}

void append_batch_fail(struct append_batch *batch, uint64_t number, struct span why)
{
    if (batch->error.len > 0 && batch->error_line <= number)
        return;
    batch->error.len = 0;
    utf8_put_visible(&batch->error, why); /* The error may name streams. */
    batch->error_line = number;
}

bool append_batch_is_copy(const struct event_line *event)
{
    const struct uuid key = key_parse(event->stream, PARTITION_COUNT_MAX).partition_key;
    return is_event_id(event->id, &key);
}

static void heed_signals(struct resp_client *client)
{
    resp_client_limit(client, SILENCE_MS);
    client->gives_up = interrupt_is_pending;
}

/* --- commands --- */

static struct packed_command pack_command(const struct event_line *event, struct buf *out)
{
    const struct uuid key = key_parse(event->stream, PARTITION_COUNT_MAX).partition_key;
    char id[UUID_TEXT_LEN];
    char timestamp[24];
    struct {
        const char *name;
        struct span value;
    } options[] = {{"EVENT_ID", event->id},     {"TIMESTAMP", {0}},
                   {"PAYLOAD", event->payload}, {"METADATA", event->metadata},
                   {"TAGS", event->tags},       {"COMMAND_HASH", event->command_hash}};
    if (event->id.len == 0) {
        uint8_t random[16];
        ASSERT(getrandom(random, sizeof random, 0) == sizeof random);
        const struct uuid made = uuid_event_id(clock_wall_ms(), uuid_hash(&key), random);
        uuid_format(&made, id);
        options[0].value = span_of(id, sizeof id);
    } else if (!is_event_id(event->id, &key)) {
        options[0].name = "IDEMPOTENCY_KEY";
    }
    if (event->timestamp_ms != EVENT_NOT_GIVEN) {
        (void)snprintf(timestamp, sizeof timestamp, "%lu", event->timestamp_ms);
        options[1].value = span_str(timestamp);
    }
    struct packed_command command = {.at = out->len, .count = 3};
    resp_command_add(out, span_str("EAPPEND"));
    resp_command_add(out, event->stream);
    resp_command_add(out, event->name);
    for (size_t i = 0; i < sizeof options / sizeof *options; i++) {
        if (options[i].value.len == 0)
            continue;
        resp_command_add(out, span_str(options[i].name));
        resp_command_add(out, options[i].value);
        command.count += 2;
    }
    command.len = out->len - command.at;
    return command;
}

/* An id of this store carries 16 bits of its stream's partition key. Any other text is an
 * idempotency key, from which the node derives an id. */
static bool is_event_id(struct span text, const struct uuid *key)
{
    struct uuid id;
    return uuid_parse(text, &id) && uuid_hash(&id) == uuid_hash(key);
}

/* --- pipelines --- */

/* Takes the next pending lines, but none after a line that has failed. No line before *first is
 * pending. Returns false if none is left. */
static bool plan_pipeline(struct append_batch *batch, unsigned *first, struct pipeline *pipeline)
{
    pipeline->count = 0;
    while (*first < batch->count && batch->lines[*first].outcome != LINE_PENDING)
        ++*first;
    for (unsigned i = *first; i < batch->count && pipeline->count < batch->window; i++) {
        struct batch_line *line = &batch->lines[i];
        if (line->outcome != LINE_PENDING)
            continue;
        if (batch->error.len > 0 && line->number >= batch->error_line)
            break;
        pipeline->lines[pipeline->count++] = line;
    }
    return pipeline->count > 0;
}

/* Returns false if the node is gone, or a signal is pending. The window follows the number of lines
 * that get through, so that many breaks of the chain don't send a whole batch again for each. */
static bool run_pipeline(struct append_batch *batch, const struct pipeline *pipeline)
{
    struct resp_client *client = &batch->connection.client;
    struct span reply;
    unsigned answered = 0;
    unsigned pending = 0;
    if (is_interrupted(batch, pipeline->lines[0]->number))
        return false;
    batch->pipelines++;
    buf_clear(&batch->pipeline, BATCH_BYTES_MAX);
    for (unsigned i = 0; i < pipeline->count; i++)
        add_to_pipeline(batch, pipeline->lines[i], i);
    const bool is_sent = resp_client_send(client, buf_span(&batch->pipeline));
    for (; is_sent && answered < pipeline->count && resp_client_read(client, &reply) == ERR_OK;
         answered++)
        take_reply(batch, pipeline->lines[answered], answered == 0, reply);
    for (unsigned i = answered; i < pipeline->count; i++)
        pipeline->lines[i]->may_be_stored = true;
    if (answered < pipeline->count && !reconnect(batch, pipeline->lines[answered]->number))
        return false;
    for (unsigned i = 0; i < pipeline->count; i++)
        pending += pipeline->lines[i]->outcome == LINE_PENDING;
    const unsigned through = pending > 0 ? pipeline->count - pending : batch->window;
    batch->window = (unsigned)min_u64((2 * (uint64_t)through) + 1, BATCH_LINES_MAX);
    return true;
}

/* The pipeline's number names the chain, of which the line is this link. */
static void add_to_pipeline(struct append_batch *batch, const struct batch_line *line,
                            unsigned link)
{
    struct buf *out = &batch->pipeline;
    const bool has_version = line->version != EVENT_NOT_GIVEN;
    resp_command_head(out, line->command.count + (has_version ? 5 : 3));
    buf_append(out, batch->commands.ptr + line->command.at, line->command.len);
    if (has_version) {
        resp_command_add(out, span_str("EXPECTED_VERSION"));
        if (line->version > 0)
            add_number(out, line->version - 1);
        else
            resp_command_add(out, span_str("new"));
    }
    resp_command_add(out, span_str("CHAIN"));
    add_number(out, batch->pipelines);
    add_number(out, link);
}

static void add_number(struct buf *command, uint64_t number)
{
    char digits[24];
    (void)snprintf(digits, sizeof digits, "%lu", number);
    resp_command_add(command, span_str(digits));
}

static bool reconnect(struct append_batch *batch, uint64_t number)
{
    if (is_interrupted(batch, number))
        return false;
    if (connection_renew(&batch->connection)) {
        heed_signals(&batch->connection.client);
        return true;
    }
    append_batch_fail(batch, number, span_str("the connection was lost before the reply"));
    return false;
}

static bool is_interrupted(struct append_batch *batch, uint64_t number)
{
    if (!interrupt_is_pending())
        return false;
    append_batch_fail(batch, number, span_str(BATCH_INTERRUPTED));
    return true;
}

/* --- replies --- */

/* A line that stays pending is sent again. The first one of a pipeline never does for its chain's
 * sake, so each pipeline gets further. A later line's TIMEOUT may only mean that a new leader
 * doesn't know the chain. */
static void take_reply(struct append_batch *batch, struct batch_line *line, bool is_first,
                       struct span reply)
{
    const bool is_error = reply.ptr[0] == '-';
    const struct span text = is_error ? span_of(reply.ptr + 1, reply.len - 3) : span_str("");
    if (line->is_deletion && placeholders_on_reply(&batch->placeholders, reply)) {
        line->outcome = LINE_OF_DELETION;
    } else if (!is_error) {
        placeholders_on_stored(&batch->placeholders, reply);
        line->outcome = LINE_STORED;
    } else {
        line->may_be_stored = is_unknown(line, text);
        if (!is_first && (begins_with(text, "SKIPPED ") || begins_with(text, "TIMEOUT ")))
            return;
        line->outcome = line->may_be_stored ? LINE_UNKNOWN : LINE_REFUSED;
        append_batch_fail(batch, line->number, text);
    }
}

/* Only some errors also speak for an earlier copy of the line. */
static bool is_unknown(const struct batch_line *line, struct span text)
{
    static const char *const final[] = {"WRONGVER ", "EXISTS ", "MAXSIZE ", "INVALIDARG "};
    for (size_t i = 0; i < sizeof final / sizeof *final; i++) {
        if (begins_with(text, final[i]))
            return false;
    }
    return line->may_be_stored || begins_with(text, "TIMEOUT ") || contains(text, err_text(ERR_IO));
}
