/* Stores events from standard input.
 *
 * Lines are sent in batches. Each event has an id before it is sent, its own or one made here. So a
 * batch whose replies were lost can be sent again, and is stored once. */
#include "supervisor/operator/append.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/cli/progress.h"
#include "common/clock.h"
#include "common/limits.h"
#include "common/stream_name.h"
#include "proto/key.h"
#include "supervisor/operator/connection.h"
#include "supervisor/operator/encoding.h"
#include "supervisor/operator/event_fields.h"
#include "supervisor/operator/json_text.h"
#include "supervisor/operator/paths.h"
#include "supervisor/operator/placeholders.h"
#include "supervisor/operator/schedules.h"

#define READ_BYTES      (256u << 10)
#define BATCH_LINES_MAX 1000u
#define BATCH_BYTES_MAX (16u << 20)

enum outcome { STORED, REFUSED, UNKNOWN, OF_DELETION /* kept or left out, and no event */ };

struct line {
    uint64_t number;
    size_t end; /* of its command in `commands` */
    /* Older versions stored all fields as they came. This command in `old_forms` finds such an
     * event; its length is 0 where the line has no other form. */
    size_t old_at, old_len;
    bool is_deletion, exists;
    enum outcome outcome;
};

struct append {
    struct connection connection;
    const char *stream; /* of lines that name none; may be NULL */
    uint64_t line;      /* the last one that was read */
    uint64_t stored;    /* events, of all batches before this one */
    uint64_t stored_to; /* the last line of them */
    bool stream_is_used;
    uint64_t untyped;   /* lines with a field event_name that have no type of their own */
    uint64_t old_lines; /* those that an older version has stored so */
    struct placeholders placeholders;
    struct schedules schedules;
    struct line batch[BATCH_LINES_MAX];
    unsigned count;
    struct buf commands, old_forms; /* of the batch */
    struct buf error;               /* the first one; empty: all is well */
    uint64_t error_line;
    struct progress progress;
};

static uint64_t input_bytes(void);
static bool read_lines(struct append *append);
static bool add_lines(struct append *append, struct buf *input, bool at_end);
static bool add_line(struct append *append, struct span text);
static bool add_deletion(struct append *append, const struct event_line *event);
static bool add_fields(struct append *append, const struct event_line *event);
static bool add_event(struct append *append, const struct event_line *event, struct line line);
static void write_command(const struct event_line *event, struct buf *out);
static bool is_event_id(struct span text, struct span stream);
static struct uuid make_id(struct span stream);
static bool send_batch(struct append *append);
static void find_old_forms(struct append *append);
static bool ask(struct append *append, struct span command, uint64_t line, struct span *ret_reply);
static void take_reply(struct append *append, struct line *line, struct span reply);
static void note_lost(struct append *append, uint64_t line);
static bool warn(const struct append *append);
static void report(const struct append *append);
static void print_lines(const struct append *append, enum outcome outcome, const char *what);
static void list_lines(const struct append *append, enum outcome outcome, bool json,
                       struct buf *lines);
static void print_json(const struct append *append);

int append_run(const struct options *options)
{
    if (options->words_count > 2) {
        fprintf(stderr, "sierradb: expected at most one stream; events come from standard input: "
                        "`sierradb append < FILE`\n");
        return 2;
    }
    struct append *append = calloc(1, sizeof *append);
    ASSERT(append != NULL);
    append->stream = options->words_count > 1 ? options->words[1] : NULL;
    if (!connection_open(options, &append->connection)) {
        free(append);
        return EXIT_FAILURE;
    }
    if (isatty(STDIN_FILENO))
        fprintf(stderr, "One event per line, as {\"stream\":\"order-17\",\"name\":\"OrderPaid\","
                        "\"payload\":{\"amount\":12.5}}; Ctrl-D finishes.\n");
    placeholders_init(&append->placeholders, append->connection.partition_count);
    progress_begin(&append->progress, "append", input_bytes());
    bool done = read_lines(append);
    if (done)
        progress_end(&append->progress);
    else
        report(append);
    if (options_get(options, "json") != NULL)
        print_json(append);
    else if (done)
        printf("%lu event%s stored\n", append->stored, append->stored == 1 ? "" : "s");
    fflush(stdout);
    done = warn(append) && done;
    placeholders_release(&append->placeholders);
    schedules_release(&append->schedules);
    buf_release(&append->old_forms);
    connection_close(&append->connection);
    buf_release(&append->commands);
    buf_release(&append->error);
    free(append);
    return done ? EXIT_SUCCESS : EXIT_FAILURE;
}

/* 0: nobody knows. */
static uint64_t input_bytes(void)
{
    struct stat input;
    off_t at = lseek(STDIN_FILENO, 0, SEEK_CUR);
    bool is_file = fstat(STDIN_FILENO, &input) == 0 && S_ISREG(input.st_mode);
    return is_file && at >= 0 && at < input.st_size ? (uint64_t)(input.st_size - at) : 0;
}

/* What one read brings is sent at once: more may come much later. */
static bool read_lines(struct append *append)
{
    struct decoder decoder = {0};
    struct buf input = {0};
    bool ok = true, typed = isatty(STDIN_FILENO);
    ssize_t len = 1;
    while (ok && len > 0) {
        len = read(STDIN_FILENO, buf_reserve(&decoder.input, READ_BYTES), READ_BYTES);
        if (len < 0) {
            buf_printf(&append->error, "standard input: %s", strerror(errno));
            append->error_line = append->line + 1;
            ok = false;
        } else {
            decoder.input.len += (size_t)len;
            decoder_run(&decoder, len == 0, &input);
            ok = add_lines(append, &input, len == 0);
        }
        ok = send_batch(append) && ok;
        if (ok && !typed)
            progress_add(&append->progress, (uint64_t)len);
    }
    decoder_release(&decoder);
    buf_release(&input);
    return ok;
}

/* Takes all whole lines off the input. */
static bool add_lines(struct append *append, struct buf *input, bool at_end)
{
    size_t used = 0;
    bool ok = true;
    while (ok && used < input->len) {
        const uint8_t *start = input->ptr + used;
        const uint8_t *newline = memchr(start, '\n', input->len - used);
        if (newline == NULL && !at_end)
            break;
        size_t len = newline != NULL ? (size_t)(newline - start) : input->len - used;
        used += len + (newline != NULL);
        ok = add_line(append, span_of(start, len));
    }
    buf_consume(input, used);
    return ok;
}

static bool add_line(struct append *append, struct span text)
{
    struct event_memory memory = {0};
    struct event_line event;
    struct buf error = {0};
    append->line++;
    size_t blanks = 0;
    while (blanks < text.len &&
           (text.ptr[blanks] == ' ' || text.ptr[blanks] == '\t' || text.ptr[blanks] == '\r'))
        blanks++;
    if (blanks == text.len)
        return true;
    bool ok = event_line_parse(text, &memory, &event, &error);
    const bool is_deletion = ok && event_line_is_deletion(&event);
    if (ok && event.stream.len == 0 && append->stream != NULL)
        event.stream = span_str(append->stream);
    append->stream_is_used |=
        ok && append->stream != NULL && span_equal(event.stream, span_str(append->stream));
    if (ok && (event.stream.len == 0 || event.name.ptr == NULL)) {
        buf_printf(&error, event.name.ptr == NULL
                               ? "name is missing: what happened, as in \"OrderPaid\""
                               : "stream is missing: name it there, or after append");
        ok = false;
    }
    const bool is_due = ok && (event.due_ms != EVENT_NOT_GIVEN || event.due_name.ptr != NULL);
    ok = ok && schedules_take(&append->schedules, event.stream, event.name, is_due, &error);
    if (ok && is_deletion) {
        schedules_take_deletion(&append->schedules, event.name, event.metadata);
        ok = add_deletion(append, &event);
    } else if (ok) {
        ok = event.has_only_fields ? add_fields(append, &event)
                                   : add_event(append, &event, (struct line){0});
    } else if (send_batch(append)) { /* an earlier line's error comes first */
        append->error = error;
        append->error_line = append->line;
        error = (struct buf){0};
    }
    buf_release(&error);
    event_memory_release(&memory);
    return ok;
}

static bool add_deletion(struct append *append, const struct event_line *event)
{
    struct placeholders *placeholders = &append->placeholders;
    uint32_t partition;
    if (!placeholders_find(placeholders, event, &partition))
        return true;
    if (!placeholders_at_end(placeholders, partition) && !send_batch(append))
        return false;
    if (placeholders_need_end(placeholders, partition)) {
        char number[16];
        struct buf command = {0};
        struct span reply;
        snprintf(number, sizeof number, "%u", partition);
        resp_command(&command, (struct span[]){span_str("EPSEQ"), span_str(number)}, 2);
        const bool answered = ask(append, buf_span(&command), append->line, &reply);
        buf_release(&command);
        if (!answered)
            return false;
        placeholders_on_end(placeholders, partition, reply);
    }
    const struct event_line placeholder = placeholders_adapt(placeholders, partition, event);
    return add_event(append, &placeholder, (struct line){.is_deletion = true});
}

static bool add_fields(struct append *append, const struct event_line *event)
{
    struct event_line named;
    struct line line = {.old_at = append->old_forms.len};
    enum event_fields kind = event_fields_read(event, &named);
    if (kind == FIELDS_NAMED && named.tags.len > 0 && !append->connection.knows_tags)
        kind = FIELDS_REFUSED;
    append->untyped += kind == FIELDS_REFUSED;
    if (kind != FIELDS_NAMED)
        return add_event(append, event, line);
    if (event->id.len > 0)
        write_command(event, &append->old_forms);
    line.old_len = append->old_forms.len - line.old_at;
    return add_event(append, &named, line);
}

/* False: the batch was full, and a line of it was refused. */
static bool add_event(struct append *append, const struct event_line *event, struct line line)
{
    write_command(event, &append->commands);
    line.number = append->line;
    line.end = append->commands.len;
    line.outcome = UNKNOWN;
    append->batch[append->count++] = line;
    bool full = append->count == BATCH_LINES_MAX || append->commands.len > BATCH_BYTES_MAX;
    return !full || send_batch(append);
}

static void write_command(const struct event_line *event, struct buf *out)
{
    char id[UUID_TEXT_LEN], expected[24], timestamp[24];
    struct span args[17] = {span_str("EAPPEND"), event->stream, event->name, span_str("EVENT_ID"),
                            event->id};
    unsigned count = 5;
    if (event->id.len > 0 && !is_event_id(event->id, event->stream)) {
        args[3] = span_str("IDEMPOTENCY_KEY");
    } else if (event->id.len == 0) {
        struct uuid made = make_id(event->stream);
        uuid_format(&made, id);
        args[4] = span_of(id, sizeof id);
    }
    if (event->version != EVENT_NOT_GIVEN) {
        snprintf(expected, sizeof expected, "%lu", event->version - 1);
        args[count++] = span_str("EXPECTED_VERSION");
        args[count++] = span_str(event->version == 0 ? "empty" : expected);
    }
    if (event->timestamp_ms != EVENT_NOT_GIVEN) {
        snprintf(timestamp, sizeof timestamp, "%lu", event->timestamp_ms);
        args[count++] = span_str("TIMESTAMP");
        args[count++] = span_str(timestamp);
    }
    if (event->payload.len > 0) {
        args[count++] = span_str("PAYLOAD");
        args[count++] = event->payload;
    }
    if (event->metadata.len > 0) {
        args[count++] = span_str("METADATA");
        args[count++] = event->metadata;
    }
    if (event->tags.len > 0) {
        args[count++] = span_str("TAGS");
        args[count++] = event->tags;
    }
    if (event->command_hash.len > 0) {
        args[count++] = span_str("COMMAND_HASH");
        args[count++] = event->command_hash;
    }
    resp_command(out, args, count);
}

/* An id of this store carries 16 bits of its stream's key. Any other text is a token: the event
 * gets an id that is made of it, always the same. */
static bool is_event_id(struct span text, struct span stream)
{
    struct uuid id;
    const struct key key = key_parse(stream, PARTITION_COUNT_MAX);
    return uuid_parse(text, &id) && uuid_hash(&id) == uuid_hash(&key.partition_key);
}

static struct uuid make_id(struct span stream)
{
    struct uuid key;
    uint8_t random[16];
    ASSERT(getrandom(random, sizeof random, 0) == sizeof random);
    stream_name_parse(stream, &key, &stream);
    return uuid_event_id(clock_wall_ms(), uuid_hash(&key), random);
}

/* False: a line was refused, or the node is gone. The batch stays as it is then, for report(). */
static bool send_batch(struct append *append)
{
    struct resp_client *client = &append->connection.client;
    struct span reply;
    unsigned answered = 0;
    if (append->error.len > 0)
        return false;
    while (answered < append->count) {
        size_t start = answered > 0 ? append->batch[answered - 1].end : 0;
        bool up = resp_client_send(
            client, span_of(append->commands.ptr + start, append->commands.len - start));
        while (up && answered < append->count) {
            up = resp_client_read(client, &reply) == ERR_OK;
            if (up)
                take_reply(append, &append->batch[answered++], reply);
        }
        if (!up && !connection_renew(&append->connection)) {
            note_lost(append, append->batch[answered].number);
            return false;
        }
    }
    find_old_forms(append);
    if (append->error.len > 0)
        return false;
    for (unsigned i = 0; i < append->count; i++)
        append->stored += append->batch[i].outcome == STORED;
    append->stored_to =
        append->count > 0 ? append->batch[append->count - 1].number : append->stored_to;
    append->count = 0;
    buf_clear(&append->commands, BATCH_BYTES_MAX);
    buf_clear(&append->old_forms, BATCH_BYTES_MAX);
    return true;
}

/* One at a time: each is stored already, so none waits for the disk. */
static void find_old_forms(struct append *append)
{
    struct span reply;
    for (unsigned i = 0; i < append->count; i++) {
        struct line *line = &append->batch[i];
        const size_t len = line->old_len;
        if (!line->exists)
            continue;
        if (!ask(append, span_of(append->old_forms.ptr + line->old_at, len), line->number, &reply))
            return;
        line->old_len = 0;
        take_reply(append, line, reply);
        append->old_lines += line->outcome == STORED;
    }
}

/* False: the node is gone. */
static bool ask(struct append *append, struct span command, uint64_t line, struct span *ret_reply)
{
    struct resp_client *client = &append->connection.client;
    while (!resp_client_send(client, command) || resp_client_read(client, ret_reply) != ERR_OK) {
        if (!connection_renew(&append->connection)) {
            note_lost(append, line);
            return false;
        }
    }
    return true;
}

static void note_lost(struct append *append, uint64_t line)
{
    if (append->error.len > 0)
        return;
    buf_printf(&append->error, "the connection was lost before the reply");
    append->error_line = line;
}

static void take_reply(struct append *append, struct line *line, struct span reply)
{
    if (line->is_deletion && placeholders_on_reply(&append->placeholders, reply)) {
        line->outcome = OF_DELETION;
        return;
    }
    if (reply.ptr[0] != '-') {
        placeholders_on_stored(&append->placeholders, reply);
        line->outcome = STORED;
        return;
    }
    struct span text = span_of(reply.ptr + 1, reply.len - 3);
    const char *lost = err_text(ERR_IO);
    bool unknown = memmem(text.ptr, text.len, "TIMEOUT ", 8) == text.ptr ||
                   memmem(text.ptr, text.len, lost, strlen(lost)) != NULL;
    line->outcome = unknown ? UNKNOWN : REFUSED;
    line->exists = line->old_len > 0 && memmem(text.ptr, text.len, "EXISTS ", 7) == text.ptr;
    if (append->error.len == 0 && !line->exists) {
        utf8_put_visible(&append->error, text); /* it names streams */
        append->error_line = line->number;
    }
}

/* What was stored otherwise than it was meant. False: that was no event at all. */
static bool warn(const struct append *append)
{
    struct buf text = {0};
    struct stat file;
    const char *stream = append->stream;
    const bool is_unused = stream != NULL && !append->stream_is_used && append->error.len == 0;
    const bool is_file =
        is_unused && append->line == 0 &&
        (paths_is_url(stream) || (stat(stream, &file) == 0 && S_ISREG(file.st_mode)));
    placeholders_print(&append->placeholders, &text);
    if (append->error.len == 0)
        schedules_warn(&append->schedules, &text);
    if (append->untyped > 0)
        buf_printf(&text,
                   "sierradb: warning: %lu line%s with event_name among other fields stored with "
                   "the type $entry and no tags. Beside event_name, an import takes "
                   "payload, metadata, timestamp in milliseconds, and tags\n",
                   append->untyped, append->untyped == 1 ? "" : "s");
    if (append->old_lines > 0)
        buf_printf(&text,
                   "sierradb: warning: %lu line%s with the field event_name stored earlier with "
                   "the type $entry and no tags. To find them by type and tag, import into an "
                   "empty store\n",
                   append->old_lines, append->old_lines == 1 ? "" : "s");
    if (is_file)
        buf_printf(&text, "sierradb: the argument names a stream, and no file is read: write "
                          "`sierradb append < FILE`\n");
    else if (is_unused && append->stored > 0 && strcmp(stream, "-") != 0)
        buf_printf(&text, "sierradb: warning: no event went to the stream on the command line: "
                          "each line names its own. `jq -c 'del(.stream)'` removes that\n");
    if (text.len > 0)
        fwrite(text.ptr, 1, text.len, stderr);
    buf_release(&text);
    return !is_file;
}

static uint64_t last_sent(const struct append *append)
{
    return append->count > 0 ? append->batch[append->count - 1].number : append->stored_to;
}

/* Which lines are stored, and which aren't. */
static void report(const struct append *append)
{
    fprintf(stderr, "sierradb: line %lu: %.*s\n", append->error_line, (int)append->error.len,
            (char *)append->error.ptr);
    uint64_t sent = last_sent(append);
    if (sent == 0) {
        fprintf(stderr, "Nothing was stored.\n");
        return;
    }
    print_lines(append, STORED, "stored");
    print_lines(append, REFUSED, "refused");
    print_lines(append, UNKNOWN, "perhaps stored");
    fprintf(stderr, "  not sent: everything after line %lu\n", sent);
    fprintf(stderr,
            "Lines that have an id can be sent again: they are stored once. Of the others, send "
            "only those that aren't stored.\n");
}

/* "  stored: lines 1 to 4, 6". */
static void print_lines(const struct append *append, enum outcome outcome, const char *what)
{
    struct buf lines = {0};
    list_lines(append, outcome, false, &lines);
    bool several = lines.len > 0 && memchr(lines.ptr + 1, ' ', lines.len - 1) != NULL;
    if (lines.len > 0)
        fprintf(stderr, "  %s: line%s%.*s\n", what, several ? "s" : "", (int)lines.len,
                (char *)lines.ptr);
    else if (outcome == STORED)
        fprintf(stderr, "  stored: nothing\n");
    buf_release(&lines);
}

/* " 1 to 4, 6", or "[1,4],[6,6]". What came before the last batch is stored. */
static void list_lines(const struct append *append, enum outcome outcome, bool json,
                       struct buf *lines)
{
    uint64_t first = outcome == STORED && append->stored_to > 0, last = append->stored_to;
    const char *gap = "";
    for (unsigned i = 0; i <= append->count; i++) {
        const struct line *line = i < append->count ? &append->batch[i] : NULL;
        if (line != NULL && line->outcome != outcome)
            continue;
        if (line != NULL && first > 0 && line->number == last + 1) {
            last++;
            continue;
        }
        if (first > 0 && json)
            buf_printf(lines, "%s[%lu,%lu]", gap, first, last);
        else if (first > 0)
            buf_printf(lines, first < last ? "%s %lu to %lu" : "%s %lu", gap, first, last);
        gap = first > 0 ? "," : gap;
        first = last = line != NULL ? line->number : 0;
    }
}

static void print_json(const struct append *append)
{
    static const char *const names[] = {
        [STORED] = "stored_lines", [REFUSED] = "refused_lines", [UNKNOWN] = "perhaps_stored_lines"};
    struct buf out = {0};
    uint64_t stored = append->stored;
    for (unsigned i = 0; i < append->count; i++)
        stored += append->batch[i].outcome == STORED;
    buf_printf(&out, "{\"stored\":%lu", stored);
    if (append->error.len == 0 && append->schedules.waiting.count > 0)
        buf_printf(&out, ",\"lost_timers\":%zu", append->schedules.waiting.count);
    if (append->error.len == 0 && append->schedules.configured.count > 0)
        buf_printf(&out, ",\"lost_retentions\":%zu", append->schedules.configured.count);
    if (append->error.len > 0) {
        buf_printf(&out, ",\"line\":%lu,\"error\":", append->error_line);
        json_text_quote_any(buf_span(&append->error), &out);
        for (enum outcome outcome = STORED; outcome <= UNKNOWN; outcome++) {
            buf_printf(&out, ",\"%s\":[", names[outcome]);
            list_lines(append, outcome, true, &out);
            buf_printf(&out, "]");
        }
        buf_printf(&out, ",\"last_sent_line\":%lu", last_sent(append));
    }
    printf("%.*s}\n", (int)out.len, (char *)out.ptr);
    buf_release(&out);
}
