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
/* An import without chains that takes so many pipelines is told why it is slow. */
#define SLOW_PIPELINES 1000U
/* A node that is silent for so long after a signal is no longer waited for. */
#define SILENCE_MS 3000U

struct pipeline {
    struct batch_line *lines[BATCH_LINES_MAX];
    unsigned count;
};

static void heed_signals(struct resp_client *client);
static struct packed_command pack_command(const struct event_line *event, const struct uuid *key,
                                          struct buf *out);
static bool is_event_id(struct span text, const struct uuid *key);
static bool plan_pipeline(struct append_batch *batch, unsigned *first, struct pipeline *pipeline);
static bool has_partition(const struct pipeline *pipeline, uint32_t partition);
static bool run_pipeline(struct append_batch *batch, const struct pipeline *pipeline);
static void add_to_pipeline(struct append_batch *batch, const struct batch_line *line,
                            const struct packed_command *command, unsigned more_arguments);
static bool is_probe(const struct append_batch *batch, const struct batch_line *line);
static bool find_old_form(struct append_batch *batch, struct batch_line *line);
static bool exchange(struct append_batch *batch, uint64_t number, struct span *ret_reply);
static bool reconnect(struct append_batch *batch, uint64_t number);
static bool is_interrupted(struct append_batch *batch, uint64_t number);
static void take_reply(struct append_batch *batch, struct batch_line *line, bool is_first,
                       struct span reply);
static void take_stored(struct append_batch *batch, struct batch_line *line, struct span reply);
static void take_probe(struct append_batch *batch, struct batch_line *line, struct span text);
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

bool append_batch_add(struct append_batch *batch, const struct batch_entry *entry)
{
    const struct event_line *event = entry->event;
    const struct uuid key = key_parse(event->stream, PARTITION_COUNT_MAX).partition_key;
    struct batch_line *line = &batch->lines[batch->count++];
    *line = (struct batch_line){
        .number = entry->number,
        .command = pack_command(event, &key, &batch->commands),
        .version = event->version,
        .partition = (uint32_t)(uuid_hash(&key) % max_u64(batch->connection.partition_count, 1)),
        .is_deletion = entry->is_deletion,
        .outcome = LINE_PENDING,
    };
    if (entry->old_form != NULL)
        line->old_form = pack_command(entry->old_form, &key, &batch->commands);
    const bool is_full = batch->count == BATCH_LINES_MAX || batch->commands.len > BATCH_BYTES_MAX;
    return !is_full || append_batch_send(batch);
}

bool append_batch_send(struct append_batch *batch)
{
    struct pipeline pipeline;
    unsigned first = 0;
    if (batch->error.len > 0)
        return false;
    while (plan_pipeline(batch, &first, &pipeline) && run_pipeline(batch, &pipeline)) {
        if (batch->lacks_chains && batch->pipelines == SLOW_PIPELINES)
            (void)fprintf(stderr, "sierradb: note: a node is of an older version, so only a few "
                                  "lines are sent at a time. Upgrade it for a faster import\n");
    }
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
    batch->pipeline.len = 0;
    resp_command(&batch->pipeline, words, count);
    return exchange(batch, number, ret_reply);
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

static struct packed_command pack_command(const struct event_line *event, const struct uuid *key,
                                          struct buf *out)
{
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
        const struct uuid made = uuid_event_id(clock_wall_ms(), uuid_hash(key), random);
        uuid_format(&made, id);
        options[0].value = span_of(id, sizeof id);
    } else if (!is_event_id(event->id, key)) {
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
        if ((batch->error.len > 0 && line->number >= batch->error_line) ||
            (batch->lacks_chains && has_partition(pipeline, line->partition)))
            break;
        pipeline->lines[pipeline->count++] = line;
    }
    return pipeline->count > 0;
}

static bool has_partition(const struct pipeline *pipeline, uint32_t partition)
{
    for (unsigned i = 0; i < pipeline->count; i++) {
        if (pipeline->lines[i]->partition == partition)
            return true;
    }
    return false;
}

/* Returns false if the node is gone, or a signal is pending. The window follows the number of lines
 * that get through, so that many breaks of the chain don't send a whole batch again for each. */
static bool run_pipeline(struct append_batch *batch, const struct pipeline *pipeline)
{
    struct resp_client *client = &batch->connection.client;
    char chain[24];
    char link[24];
    struct span reply;
    unsigned answered = 0;
    unsigned pending = 0;
    if (is_interrupted(batch, pipeline->lines[0]->number))
        return false;
    (void)snprintf(chain, sizeof chain, "%lu", ++batch->pipelines);
    buf_clear(&batch->pipeline, BATCH_BYTES_MAX);
    for (unsigned i = 0; i < pipeline->count; i++) {
        add_to_pipeline(batch, pipeline->lines[i], &pipeline->lines[i]->command,
                        batch->lacks_chains ? 0 : 3);
        if (batch->lacks_chains)
            continue;
        (void)snprintf(link, sizeof link, "%u", i);
        resp_command_add(&batch->pipeline, span_str("CHAIN"));
        resp_command_add(&batch->pipeline, span_str(chain));
        resp_command_add(&batch->pipeline, span_str(link));
    }
    const bool is_sent = resp_client_send(client, buf_span(&batch->pipeline));
    for (; is_sent && answered < pipeline->count && resp_client_read(client, &reply) == ERR_OK;
         answered++)
        take_reply(batch, pipeline->lines[answered], answered == 0, reply);
    for (unsigned i = answered; i < pipeline->count; i++)
        pipeline->lines[i]->may_be_stored = true;
    if (answered < pipeline->count && !reconnect(batch, pipeline->lines[answered]->number))
        return false;
    for (unsigned i = 0; i < pipeline->count; i++) {
        if (pipeline->lines[i]->outcome == LINE_EXISTS && !find_old_form(batch, pipeline->lines[i]))
            return false;
        pending += pipeline->lines[i]->outcome == LINE_PENDING;
    }
    const unsigned through = pending > 0 ? pipeline->count - pending : batch->window;
    batch->window = (unsigned)min_u64((2 * (uint64_t)through) + 1, BATCH_LINES_MAX);
    return true;
}

static void add_to_pipeline(struct append_batch *batch, const struct batch_line *line,
                            const struct packed_command *command, unsigned more_arguments)
{
    const bool has_version = line->version != EVENT_NOT_GIVEN;
    char number[24];
    const char *expected = batch->lacks_new ? "empty" : "new";
    resp_command_head(&batch->pipeline, command->count + (has_version ? 2 : 0) + more_arguments);
    buf_append(&batch->pipeline, batch->commands.ptr + command->at, command->len);
    if (!has_version)
        return;
    if (line->version > 0 || is_probe(batch, line)) {
        (void)snprintf(number, sizeof number, "%lu",
                       line->version > 0 ? line->version - 1 : VERSION_NEVER);
        expected = number;
    }
    resp_command_add(&batch->pipeline, span_str("EXPECTED_VERSION"));
    resp_command_add(&batch->pipeline, span_str(expected));
}

/* A deletion log is never deleted, so its placeholders need no probe. */
static bool is_probe(const struct append_batch *batch, const struct batch_line *line)
{
    return batch->lacks_new && line->version == 0 && !line->is_probed && !line->is_deletion;
}

/* The line's id is stored, so this command stores nothing. Returns false if the node is gone. */
static bool find_old_form(struct append_batch *batch, struct batch_line *line)
{
    struct span reply;
    batch->pipeline.len = 0;
    add_to_pipeline(batch, line, &line->old_form, 0);
    line->old_form.count = 0;
    if (!exchange(batch, line->number, &reply))
        return false;
    take_reply(batch, line, true, reply);
    batch->old_lines += line->outcome == LINE_STORED;
    return true;
}

/* Sends the pipeline's one command until it has a reply. */
static bool exchange(struct append_batch *batch, uint64_t number, struct span *ret_reply)
{
    struct resp_client *client = &batch->connection.client;
    while (!resp_client_send(client, buf_span(&batch->pipeline)) ||
           resp_client_read(client, ret_reply) != ERR_OK) {
        if (!reconnect(batch, number))
            return false;
    }
    return true;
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
    if (begins_with(text, "UPGRADE this bucket's leader ")) {
        batch->lacks_chains = true;
    } else if (begins_with(text, "INVALIDARG unexpected string 'CHAIN'") ||
               begins_with(text, "INVALIDARG unexpected string 'new'")) {
        batch->lacks_chains = batch->lacks_new = true;
    } else if (is_probe(batch, line) && begins_with(text, "WRONGVER ")) {
        take_probe(batch, line, text);
    } else if (line->is_deletion && placeholders_on_reply(&batch->placeholders, reply)) {
        line->outcome = LINE_OF_DELETION;
    } else if (!is_error) {
        take_stored(batch, line, reply);
    } else if (line->old_form.count > 0 && begins_with(text, "EXISTS ")) {
        line->outcome = LINE_EXISTS;
    } else {
        line->may_be_stored = is_unknown(line, text);
        if (!is_first && (begins_with(text, "SKIPPED ") || begins_with(text, "TIMEOUT ")))
            return;
        line->outcome = line->may_be_stored ? LINE_UNKNOWN : LINE_REFUSED;
        append_batch_fail(batch, line->number, text);
    }
}

/* Outside a chain, a repeated id gets the first reply, whatever version is expected. */
static void take_stored(struct append_batch *batch, struct batch_line *line, struct span reply)
{
    struct resp_item stored;
    char text[96];
    const bool is_chained = !batch->lacks_chains && line->outcome != LINE_EXISTS;
    if (!is_chained && line->version != EVENT_NOT_GIVEN &&
        client_field_of(reply, "stream_version", &stored) &&
        resp_text_number(stored.text) != line->version) {
        (void)snprintf(text, sizeof text, "WRONGVER the event is already stored as version %lu",
                       resp_text_number(stored.text));
        line->outcome = LINE_REFUSED;
        append_batch_fail(batch, line->number, span_str(text));
        return;
    }
    placeholders_on_stored(&batch->placeholders, reply);
    line->outcome = LINE_STORED;
}

static void take_probe(struct append_batch *batch, struct batch_line *line, struct span text)
{
    line->is_probed = begins_with(text, "WRONGVER current stream version is empty ");
    if (line->is_probed)
        return;
    line->outcome = LINE_REFUSED;
    append_batch_fail(batch, line->number,
                      span_str("WRONGVER the stream has had events, so version 0 is taken"));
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
