/* Stores events from standard input: cuts it into lines, parses them, and hands them to
 * append_batch.h. */
#include "supervisor/operator/append.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/cli/output.h"
#include "common/cli/progress.h"
#include "common/config_keys.h"
#include "common/limits.h"
#include "proto/client/commands.h"
#include "supervisor/operator/append_report.h"
#include "supervisor/operator/event_fields.h"
#include "supervisor/operator/interrupt.h"
#include "supervisor/operator/paths.h"

#define READ_BYTES (256u << 10)
/* JSON may spell a byte as \u0000. The rest is for the line's other members. */
#define LINE_BYTES_MAX(event_bytes) (6 * (event_bytes) + (1u << 20))

struct append {
    struct append_batch batch;
    const char *stream;      /* of lines that name none; may be NULL */
    uint64_t line;           /* the last one that was read */
    struct buf input;        /* the start of the next line */
    size_t searched;         /* so many of its bytes are no newline */
    uint64_t line_bytes_max; /* 0: the node hasn't been asked for its limit */
    bool stream_is_used;
    uint64_t untyped; /* lines with a field event_name that have no type of their own */
    struct schedules schedules;
    struct progress progress;
};

static uint64_t input_bytes(void);
static bool read_lines(struct append *append);
static void replace_lone_returns(struct append *append);
static bool add_lines(struct append *append, bool at_end);
static bool may_go_on(struct append *append, struct span start);
static bool ask_limit(struct append *append);
static bool add_line(struct append *append, struct span text);
static bool is_complete(const struct event_line *event, struct buf *error);
static bool refuse(struct append *append, uint64_t line, struct buf *error);
static bool add_deletion(struct append *append, const struct event_line *event);
static bool add_event(struct append *append, const struct event_line *event);
static bool print_result(const struct append *append, bool json, bool done);
static bool warn(const struct append *append);

int append_run(const struct options *options)
{
    if (options->words_count > 2) {
        fprintf(stderr, "sierradb: expected at most one stream; events come from standard input: "
                        "`sierradb append < FILE`\n");
        return 2;
    }
    struct append *append = calloc(1, sizeof *append);
    ASSERT(append != NULL);
    struct append_batch *batch = &append->batch;
    append->stream = options->words_count > 1 ? options->words[1] : NULL;
    if (!append_batch_open(batch, options)) {
        free(append);
        return EXIT_FAILURE;
    }
    if (isatty(STDIN_FILENO))
        fprintf(stderr, "One event per line, as {\"stream\":\"order-17\",\"name\":\"OrderPaid\","
                        "\"payload\":{\"amount\":12.5}}; Ctrl-D finishes.\n");
    progress_begin(&append->progress, "append", input_bytes());
    interrupt_defer();
    bool done = read_lines(append);
    if (done)
        progress_end(&append->progress);
    else
        append_report_failure(batch);
    done = print_result(append, options_get(options, "json") != NULL, done) && done;
    done = warn(append) && done;
    schedules_release(&append->schedules);
    buf_release(&append->input);
    append_batch_close(batch);
    free(append);
    interrupt_allow();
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
    struct buf *input = &append->input;
    bool ok = true, typed = isatty(STDIN_FILENO);
    ssize_t len = 1;
    while (ok && len > 0) {
        const bool is_ready = interrupt_wait_for(STDIN_FILENO);
        len = is_ready ? read(STDIN_FILENO, buf_reserve(input, READ_BYTES), READ_BYTES) : -1;
        if (len < 0) {
            struct buf error = {0};
            buf_printf(&error, is_ready ? "standard input: %s" : BATCH_INTERRUPTED,
                       strerror(errno));
            ok = refuse(append, append->line + 1, &error);
        } else {
            input->len += (size_t)len;
            replace_lone_returns(append);
            ok = add_lines(append, len == 0) && append_batch_send(&append->batch) &&
                 may_go_on(append, buf_span(input));
        }
        if (ok && !typed)
            progress_add(&append->progress, (uint64_t)len);
    }
    return ok;
}

/* Turns the CRs between `}` and `{` into newlines. No JSON has that sequence, whereas any other CR
 * may be whitespace within a line. */
static void replace_lone_returns(struct append *append)
{
    uint8_t *text = append->input.ptr;
    const size_t len = append->input.len;
    for (size_t at = max_u64(append->searched, 1); at < len; at++) {
        if (text[at] != '{' || text[at - 1] != '\r')
            continue;
        size_t first = at - 1;
        while (first > 0 && text[first - 1] == '\r')
            first--;
        if (first > 0 && text[first - 1] == '}') {
            memset(text + first, '\n', at - first);
            append->searched = min_u64(append->searched, first);
        }
    }
}

/* Takes all whole lines off the input. */
static bool add_lines(struct append *append, bool at_end)
{
    struct buf *input = &append->input;
    size_t used = 0;
    bool ok = true;
    while (ok && used < input->len) {
        const size_t from = max_u64(used, append->searched);
        const uint8_t *newline = memchr(input->ptr + from, '\n', input->len - from);
        if (newline == NULL && !at_end)
            break;
        const size_t end = newline != NULL ? (size_t)(newline - input->ptr) : input->len;
        ok = add_line(append, span_of(input->ptr + used, end - used));
        used = end + (newline != NULL);
    }
    if (used > 0)
        buf_consume(input, used);
    append->searched = input->len;
    return ok;
}

/* Refuses a long line before its end has come, if its start or its length shows that it is no
 * event. */
static bool may_go_on(struct append *append, struct span start)
{
    struct buf error = {0};
    if (start.len < READ_BYTES)
        return true;
    if (!event_line_may_begin(span_of(start.ptr, READ_BYTES), &error))
        return refuse(append, append->line + 1, &error);
    if (start.len <= LINE_BYTES_MAX(EVENT_BYTES_DEFAULT))
        return true;
    if (append->line_bytes_max == 0 && !ask_limit(append))
        return false;
    if (start.len <= append->line_bytes_max)
        return true;
    buf_printf(&error,
               "this line is longer than %lu bytes, too long for an event "
               "(append.max_event_bytes). Each line holds one event, and ends in a newline",
               append->line_bytes_max);
    return refuse(append, append->line + 1, &error);
}

/* If the node doesn't tell its limit to this user, the highest possible one counts. */
static bool ask_limit(struct append *append)
{
    static const char key[] = "append.max_event_bytes";
    const struct span words[] = {span_str("CONFIG"), span_str("GET"), span_str(key)};
    struct span reply;
    struct resp_item value;
    char text[32] = "";
    uint64_t event_bytes;
    if (!append_batch_ask(&append->batch, append->line + 1, words, 3, &reply))
        return false;
    if (client_field_of(reply, key, &value))
        snprintf(text, sizeof text, "%.*s", (int)value.text.len, (const char *)value.text.ptr);
    if (!config_parse_bytes(text, &event_bytes))
        event_bytes = EVENT_BYTES_MAX;
    append->line_bytes_max = LINE_BYTES_MAX(max_u64(event_bytes, EVENT_BYTES_DEFAULT));
    return true;
}

static bool add_line(struct append *append, struct span text)
{
    struct event_memory memory = {0};
    struct event_line event;
    struct buf error = {0};
    append->line++;
    if (event_line_is_blank(text))
        return true;
    bool ok = event_line_parse(text, &memory, &event, &error);
    const bool is_deletion = ok && event_line_is_deletion(&event);
    if (ok && event.stream.len == 0 && append->stream != NULL)
        event.stream = span_str(append->stream);
    append->stream_is_used |=
        ok && append->stream != NULL && span_equal(event.stream, span_str(append->stream));
    ok = ok && is_complete(&event, &error);
    const bool is_due = ok && (event.due_ms != EVENT_NOT_GIVEN || event.due_name.ptr != NULL);
    ok = ok && schedules_take(&append->schedules, event.stream, event.name, is_due, &error);
    if (!ok) {
        ok = refuse(append, append->line, &error);
    } else if (is_deletion) {
        schedules_take_deletion(&append->schedules, event.name, event.metadata);
        ok = add_deletion(append, &event);
    } else {
        ok = add_event(append, &event);
    }
    event_memory_release(&memory);
    return ok;
}

/* EAPPEND takes an empty event type, so the copy of a store may have one. */
static bool is_complete(const struct event_line *event, struct buf *error)
{
    if (event->name.ptr == NULL)
        buf_printf(error, "name is missing: what happened, as in \"OrderPaid\"");
    else if (event->stream.len == 0)
        buf_printf(error, "stream is missing: name it there, or after append");
    else if (event->name.len == 0 && !append_batch_is_copy(event))
        buf_printf(error, "name is empty: expected the event type, as in \"OrderPaid\"");
    return error->len == 0;
}

/* Sends the lines before this one, whose errors come first. Releases *error, and returns false. */
static bool refuse(struct append *append, uint64_t line, struct buf *error)
{
    if (append_batch_send(&append->batch))
        append_batch_fail(&append->batch, line, buf_span(error));
    buf_release(error);
    return false;
}

static bool add_deletion(struct append *append, const struct event_line *event)
{
    struct append_batch *batch = &append->batch;
    struct placeholders *placeholders = &batch->placeholders;
    uint32_t partition;
    if (!placeholders_find(placeholders, event, &partition))
        return true;
    if (!placeholders_at_end(placeholders, partition) && !append_batch_send(batch))
        return false;
    if (placeholders_need_end(placeholders, partition)) {
        char number[16];
        struct span reply;
        snprintf(number, sizeof number, "%u", partition);
        const struct span words[] = {span_str("EPSEQ"), span_str(number)};
        if (!append_batch_ask(batch, append->line, words, 2, &reply))
            return false;
        placeholders_on_end(placeholders, partition, reply);
    }
    const struct event_line placeholder = placeholders_adapt(placeholders, partition, event);
    /* A placeholder that is left out stops its chain in one bucket only. The lines after it wait
     * for its reply where that is likely, so that they keep their global order. */
    const bool may_be_left_out =
        placeholders->left_out > 0 || !placeholders_at_end(placeholders, partition);
    return append_batch_add(batch, append->line, &placeholder) &&
           (!may_be_left_out || append_batch_send(batch));
}

static bool add_event(struct append *append, const struct event_line *event)
{
    struct event_line named;
    const enum event_fields kind =
        event->has_only_fields ? event_fields_read(event, &named) : FIELDS_OWN;
    append->untyped += kind == FIELDS_REFUSED;
    return append_batch_add(&append->batch, append->line, kind == FIELDS_NAMED ? &named : event);
}

/* Returns false if standard output fails. Nobody must take that for a reason to import again. */
static bool print_result(const struct append *append, bool json, bool done)
{
    const struct append_batch *batch = &append->batch;
    struct buf out = {0};
    if (json)
        append_report_json(batch, &append->schedules, &out);
    else if (done)
        buf_printf(&out, "%lu event%s stored\n", batch->stored, batch->stored == 1 ? "" : "s");
    const bool is_printed = output_write(buf_span(&out));
    if (!is_printed && done)
        fprintf(stderr, "All lines were stored.\n");
    buf_release(&out);
    return is_printed;
}

/* What was stored otherwise than it was meant. False: that was no event at all. */
static bool warn(const struct append *append)
{
    const struct append_batch *batch = &append->batch;
    struct buf text = {0};
    struct stat file;
    const char *stream = append->stream;
    const bool is_unused = stream != NULL && !append->stream_is_used && batch->error.len == 0;
    const bool is_file =
        is_unused && append->line == 0 &&
        (paths_is_url(stream) || (stat(stream, &file) == 0 && S_ISREG(file.st_mode)));
    placeholders_print(&batch->placeholders, &text);
    if (batch->error.len == 0)
        schedules_warn(&append->schedules, &text);
    if (append->untyped > 0)
        buf_printf(&text,
                   "sierradb: warning: %lu line%s with event_name among other fields stored with "
                   "the type $entry and no tags. Beside event_name, an import takes "
                   "payload, metadata, timestamp in milliseconds, and tags\n",
                   append->untyped, append->untyped == 1 ? "" : "s");
    if (is_file)
        buf_printf(&text, "sierradb: the argument names a stream, and no file is read: write "
                          "`sierradb append < FILE`\n");
    else if (is_unused && batch->stored > 0 && strcmp(stream, "-") != 0)
        buf_printf(&text, "sierradb: warning: no event went to the stream on the command line: "
                          "each line names its own. `jq -c 'del(.stream)'` removes that\n");
    if (text.len > 0)
        fwrite(text.ptr, 1, text.len, stderr);
    buf_release(&text);
    return !is_file;
}
