/* The positions of streams and partitions. */
#include "supervisor/operator/sources.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/stream_name.h"
#include "supervisor/operator/encoding.h"
#include "supervisor/operator/push.h"

/* Of an end. */
#define UNKNOWN UINT64_MAX

static enum err ask_ends(struct sources *sources, struct resp_client *client, struct buf *why);
static enum err watch_ends(struct sources *sources, struct resp_client *client, struct buf *why);
static uint64_t start_of(const struct sources *sources, const struct source *source);

void sources_init(struct sources *sources, const struct selection *selection,
                  uint32_t partition_count)
{
    uint32_t partitions = selection->by_partition ? partition_count : 0;
    *sources = (struct sources){
        .selection = selection,
        .list = calloc(max_u64(partitions, selection->streams_count), sizeof *sources->list),
        .numbers = calloc(max_u64(partitions, 1), sizeof *sources->numbers)};
    ASSERT(sources->list != NULL && sources->numbers != NULL);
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
    enum err err = ask_ends(sources, client, why);
    if (err == ERR_DENIED && sources->selection->filter_words > 0) {
        buf_clear(why, SIZE_MAX);
        err = watch_ends(sources, client, why);
    }
    sources->unfinished = 0;
    sources->common_start = sources->selection->by_partition && !start.from_end ? start.count : 0;
    for (uint32_t i = 0; err == ERR_OK && i < sources->count; i++) {
        struct source *source = &sources->list[i];
        source->next =
            start.from_end ? source->end - min_u64(start.count, source->end) : start.count;
        sources->unfinished += source->next < source->end;
    }
    return err;
}

/* ERR_DENIED: this user may not ask. */
static enum err ask_ends(struct sources *sources, struct resp_client *client, struct buf *why)
{
    struct buf commands = {0};
    const char *command = sources->selection->by_partition ? "EPSEQ" : "ESVER";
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
        if (reply.ptr[0] == '-' && err == ERR_OK) {
            utf8_put_visible(why, text);
            err = memmem(text.ptr, text.len, "NOPERM", 6) == text.ptr ? ERR_DENIED : ERR_INVALID;
        }
        sources->list[i].end = reply.ptr[0] == ':' ? resp_text_number(text) + 1 : 0;
    }
    return err;
}

/* Who may only read streams of certain names may not ask where a partition ends. But a subscription
 * with these patterns tells of each partition where it begins, and that is the end. */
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
        if (err == ERR_OK && reply.ptr[0] == '-') {
            utf8_put_visible(why, span_of(reply.ptr + 1, reply.len - 3));
            err = ERR_INVALID;
        }
        struct push push = err == ERR_OK ? push_read(reply, event, 2) : (struct push){0};
        if (push.kind == PUSH_OTHER)
            continue;
        bool is_event = push.kind == PUSH_EVENT;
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
        ; /* what was on its way */
    buf_release(&command);
    return err;
}

struct source *sources_find(const struct sources *sources, uint64_t partition,
                            const struct uuid *key, struct span stream)
{
    if (sources->selection->by_partition)
        return partition < sources->count ? &sources->list[partition] : NULL;
    for (uint32_t i = 0; i < sources->count; i++) {
        if (span_equal(sources->list[i].stream, stream) && uuid_equal(&sources->list[i].key, key))
            return &sources->list[i];
    }
    return NULL;
}

struct source *sources_find_named(const struct sources *sources, struct span name)
{
    bool by_partition = sources->selection->by_partition;
    for (uint32_t i = 0; i < sources->count; i++) {
        struct source *source = &sources->list[i];
        if (span_equal(by_partition ? span_str(source->text) : source->stream, name))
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

/* The server refuses a partition that is named with a position beyond its end. */
uint32_t sources_add_map(const struct sources *sources, struct buf *command)
{
    struct buf start = {0};
    uint32_t named = 0;
    resp_command_add(command, span_str("FROM"));
    resp_command_add(command, span_str("MAP"));
    for (uint32_t i = 0; i < sources->count; i++) {
        const struct source *source = &sources->list[i];
        if (source->next == sources->common_start && source->next > source->end)
            continue;
        start.len = 0;
        buf_printf(&start, "%s=%lu", source->text, start_of(sources, source));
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
    return 2 + named;
}

/* The server knows a start for each name of a stream. Where two streams have one name, and only
 * their partition keys differ, it begins with the earlier one; sources_move() tells what was there.
 */
static uint64_t start_of(const struct sources *sources, const struct source *source)
{
    uint64_t start = source->next;
    for (uint32_t i = 0; !sources->selection->by_partition && i < sources->count; i++) {
        if (span_equal(sources->list[i].stream, source->stream))
            start = min_u64(start, sources->list[i].next);
    }
    return start;
}
