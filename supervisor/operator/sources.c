/* Keeps the checkpoints of `sierradb tail`. A new subscription starts FROM them, and sources_move
 * tells an event that was printed already. */
#include "supervisor/operator/sources.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/stream_name.h"
#include "proto/client/push.h"
#include "proto/client/scan_reply.h"

/* An end that isn't known yet. */
#define UNKNOWN UINT64_MAX

static const struct source_words words_of[] = {
    [SOURCE_STREAM] = {"ESCAN", "ESUB", "stream_version"},
    [SOURCE_PARTITION] = {"EPSCAN", "EPSUB", "partition_sequence"},
    [SOURCE_ORDER] = {"ESCAN", "ESUB", "position"},
};

static enum err ask_newest(struct source *source, struct resp_client *client, struct buf *why);
static enum err ask_ends(struct sources *sources, struct resp_client *client, struct buf *why);
static enum err watch_ends(struct sources *sources, struct resp_client *client, struct buf *why);
static uint32_t add_map(const struct sources *sources, struct buf *command);

void sources_init(struct sources *sources, const struct selection *selection, enum source_kind kind,
                  uint32_t partition_count)
{
    uint32_t partitions = kind == SOURCE_PARTITION ? partition_count : 0;
    *sources = (struct sources){
        .selection = selection,
        .kind = kind,
        .words = &words_of[kind],
        .list = calloc(1 + max_u64(partitions, selection->streams_count), sizeof *sources->list),
        .numbers = calloc(max_u64(partitions, 1), sizeof *sources->numbers)};
    ASSERT(sources->list != NULL && sources->numbers != NULL);
    if (kind == SOURCE_ORDER)
        sources->list[sources->count++].text = selection->key != NULL ? selection->key : "$all";
    for (uint32_t i = 0; i < partitions; i++) {
        snprintf(sources->numbers[i], sizeof sources->numbers[i], "%u", i);
        sources->list[sources->count++].text = sources->numbers[i];
    }
    for (uint32_t i = 0; i < selection->streams_count; i++) {
        struct source source = {.text = selection->streams[i]};
        bool known = false, shares_name = false;
        stream_name_parse(span_str(source.text), &source.key, &source.stream);
        for (uint32_t s = 0; s < sources->count; s++) {
            bool has_name = span_equal(sources->list[s].stream, source.stream);
            bool has_key = uuid_equal(&sources->list[s].key, &source.key);
            known |= has_name && has_key;
            shares_name |= has_name && !has_key;
        }
        sources->share_names |= shares_name;
        if (!known)
            sources->list[sources->count++] = source;
    }
}

void sources_release(struct sources *sources)
{
    free(sources->list);
    free(sources->numbers);
    *sources = (struct sources){0};
}

enum err sources_begin(struct sources *sources, struct resp_client *client, struct start start,
                       struct buf *why)
{
    enum err err = sources->kind == SOURCE_ORDER ? ask_newest(sources->list, client, why)
                                                 : ask_ends(sources, client, why);
    if (err == ERR_DENIED && sources->kind == SOURCE_PARTITION &&
        sources->selection->filter_words > 0) {
        buf_clear(why, SIZE_MAX);
        err = watch_ends(sources, client, why);
    }
    sources->unfinished = 0;
    sources->common_start = sources->kind == SOURCE_PARTITION && !start.from_end ? start.count : 0;
    for (uint32_t i = 0; err == ERR_OK && i < sources->count; i++) {
        struct source *source = &sources->list[i];
        source->next =
            start.from_end ? source->end - min_u64(start.count, source->end) : start.count;
        sources->unfinished += source->next < source->end;
    }
    return err;
}

/* Sets the end of a source in the global order from its newest event. Unlike EPOSITION's result,
 * that is the position of an event that will be delivered, even in a store whose events store
 * none. */
static enum err ask_newest(struct source *source, struct resp_client *client, struct buf *why)
{
    char from[24] = "+";
    const char *const words[] = {"ESCAN", source->text, from, "-",       "COUNT",
                                 "1",     "FIELDS",     "1",  "position"};
    const size_t count = sizeof words / sizeof *words;
    struct buf command = {0};
    struct span reply, position = {0};
    struct scan_reply scan = {.more = true};
    enum err err = ERR_OK;
    while (err == ERR_OK && scan.count == 0 && scan.more) { /* a slow scan answers in between */
        command.len = 0;
        resp_command_head(&command, count);
        for (size_t i = 0; i < count; i++)
            resp_command_add(&command, span_str(words[i]));
        err = resp_client_send(client, buf_span(&command)) ? resp_client_read(client, &reply)
                                                           : ERR_DOWN;
        if (err == ERR_OK)
            err = scan_reply_begin(reply, &scan, why);
        snprintf(from, sizeof from, "%lu", scan.next);
    }
    buf_release(&command);
    if (err == ERR_OK && scan.count > 0)
        err = scan_reply_next(&scan, &position, 1, why);
    source->end = position.len > 0 ? resp_text_number(position) + 1 : 0;
    return err;
}

static enum err ask_ends(struct sources *sources, struct resp_client *client, struct buf *why)
{
    struct buf commands = {0};
    const char *command = sources->kind == SOURCE_PARTITION ? "EPSEQ" : "ESVER";
    for (uint32_t i = 0; i < sources->count; i++)
        resp_command(&commands, (struct span[]){span_str(command), span_str(sources->list[i].text)},
                     2);
    enum err err = resp_client_send(client, buf_span(&commands)) ? ERR_OK : ERR_DOWN;
    buf_release(&commands);
    for (uint32_t i = 0; i < sources->count && err != ERR_DOWN; i++) {
        struct span reply;
        enum err read = resp_client_read(client, &reply);
        if (read != ERR_OK)
            return read;
        struct span text = span_of(reply.ptr + 1, reply.len - 3); /* :12\r\n */
        if (reply.ptr[0] == '-' && err == ERR_OK)
            err = scan_reply_refusal(reply, why);
        sources->list[i].end = reply.ptr[0] == ':' ? resp_text_number(text) + 1 : 0;
    }
    return err;
}

/* Finds the ends for a user who may read only certain streams, and so may not ask where a partition
 * ends. A subscription with that user's patterns tells where it begins in each partition, which is
 * the end. */
static enum err watch_ends(struct sources *sources, struct resp_client *client, struct buf *why)
{
    static const char *const words[] = {
        "EPSUB", "*", "FIELDS", "2", "partition_id", "partition_sequence"};
    const struct selection *selection = sources->selection;
    struct buf command = {0};
    struct span reply;
    resp_command_head(&command, 6 + selection->filter_words);
    for (unsigned i = 0; i < 6; i++)
        resp_command_add(&command, span_str(words[i]));
    buf_append_span(&command, buf_span(&selection->filter));
    enum err err = resp_client_send(client, buf_span(&command)) ? ERR_OK : ERR_DOWN;
    command.len = 0;
    for (uint32_t i = 0; i < sources->count; i++)
        sources->list[i].end = UNKNOWN;
    for (uint32_t missing = sources->count; err == ERR_OK && missing > 0;) {
        struct span event[2];
        err = resp_client_read(client, &reply);
        if (err == ERR_OK && reply.ptr[0] == '-')
            err = scan_reply_refusal(reply, why);
        struct push push = err == ERR_OK ? push_read(reply) : (struct push){0};
        bool is_event = push_values(&push, event, 2);
        if (!is_event && push.kind != PUSH_POSITION)
            continue;
        struct source *source = sources_find_named(sources, is_event ? event[0] : push.source);
        if (source != NULL && source->end == UNKNOWN) {
            source->end = is_event ? resp_text_number(event[1]) : push.next;
            missing--;
        }
        if (missing == 0)
            resp_command(&command, (struct span[]){span_str("EUNSUB"), push.subscription}, 2);
    }
    if (err == ERR_OK)
        err = resp_client_send(client, buf_span(&command)) ? ERR_OK : ERR_DOWN;
    while (err == ERR_OK && (err = resp_client_read(client, &reply)) == ERR_OK &&
           reply.ptr[0] == '>')
        ; /* skips the pushes that were on their way */
    buf_release(&command);
    return err;
}

struct source *sources_find(const struct sources *sources, uint64_t partition,
                            const struct uuid *key, struct span stream)
{
    if (sources->kind == SOURCE_ORDER)
        return sources->list;
    if (sources->kind == SOURCE_PARTITION)
        return partition < sources->count ? &sources->list[partition] : NULL;
    for (uint32_t i = 0; i < sources->count; i++) {
        if (span_equal(sources->list[i].stream, stream) && uuid_equal(&sources->list[i].key, key))
            return &sources->list[i];
    }
    return NULL;
}

struct source *sources_find_named(const struct sources *sources, struct span name)
{
    bool is_stream = sources->kind == SOURCE_STREAM;
    for (uint32_t i = 0; i < sources->count; i++) {
        struct source *source = &sources->list[i];
        if (span_equal(is_stream ? source->stream : span_str(source->text), name))
            return source;
    }
    return NULL;
}

bool sources_move(struct sources *sources, struct source *source, uint64_t next)
{
    if (next <= source->next)
        return false;
    sources->unfinished -= source->next < source->end && next >= source->end;
    source->next = next;
    return true;
}

void sources_rewind(struct sources *sources, struct source *source, uint64_t next)
{
    sources->unfinished += source->next >= source->end;
    source->next = next;
}

uint32_t sources_add_from(const struct sources *sources, struct buf *command)
{
    char next[24];
    resp_command_add(command, span_str("FROM"));
    if (sources->kind != SOURCE_ORDER)
        return 1 + add_map(sources, command);
    snprintf(next, sizeof next, "%lu", sources->list->next);
    resp_command_add(command, span_str(next));
    return 2;
}

/* Adds MAP with each source's start. The server refuses a partition that is named with a start
 * beyond its end, so those that are still at the common start go by DEFAULT. */
static uint32_t add_map(const struct sources *sources, struct buf *command)
{
    struct buf start = {0};
    uint32_t named = 0;
    resp_command_add(command, span_str("MAP"));
    for (uint32_t i = 0; i < sources->count; i++) {
        const struct source *source = &sources->list[i];
        if (source->next == sources->common_start && source->next > source->end)
            continue;
        start.len = 0;
        buf_printf(&start, "%s=%lu", source->text, source->next);
        resp_command_add(command, buf_span(&start));
        named++;
    }
    if (named < sources->count) {
        start.len = 0;
        buf_printf(&start, "%lu", sources->common_start);
        resp_command_add(command, span_str("DEFAULT"));
        resp_command_add(command, buf_span(&start));
        named += 2;
    }
    buf_release(&start);
    return 1 + named;
}
