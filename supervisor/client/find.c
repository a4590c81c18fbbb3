/* Runs `sierradb find`, which searches events with EFIND and prints them as `sierradb tail` does.
 *
 * If the search string is a UUID and no option narrows the search, the event with that id comes
 * first. If it is also a stream's name or a tag, a hint on stderr says so. Like grep, the command
 * fails if it finds nothing. */
#include "supervisor/client/find.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/cli/text.h"
#include "common/limits.h"
#include "proto/pattern.h"
#include "supervisor/client/search.h"
#include "supervisor/operator/event_line.h"

#define TERMINAL_BYTES_MAX 2000u

/* The fields that are read of each event, in this order. */
enum { KEY, STREAM, VERSION, NAME, ID, TIMESTAMP, METADATA, PAYLOAD, TAGS, DUE, DUE_NAME, FIELDS };
static const char *const fields[FIELDS] = {
    "partition_key", "stream_id", "stream_version", "event_name", "event_id", "timestamp",
    "metadata",      "payload",   "tags",           "due",        "due_name"};

static bool find_id(struct search *search, const char *text);
static void tell_of_stream(struct search *search, const char *text);
static void tell_of_tag(struct search *search, const char *text);
static void tell_command(const char *begin, struct span word);
static bool find_events(struct search *search, const char *text, const char *pattern);
static void print(void *ctx, const struct span event[SEARCH_VALUES_MAX]);

int find_run(const struct options *options)
{
    const char *text = options->words_count > 1 ? options->words[1] : NULL;
    const char *pattern = options_get(options, "stream");
    if (options->words_count > 2 ||
        (text != NULL && (text[0] == '\0' || strlen(text) > FIND_TEXT_LEN_MAX))) {
        fprintf(stderr, "sierradb: expected one string of 1 to %u bytes; quote one with spaces\n",
                FIND_TEXT_LEN_MAX);
        return 2;
    }
    if (!search_check_pattern(pattern))
        return 2;
    struct search search;
    int status = search_open(&search, options);
    if (status != EXIT_SUCCESS)
        return status;
    const bool is_narrowed = search.word_count > 0 || pattern != NULL;
    if (text != NULL && !search.json) {
        tell_of_stream(&search, text);
        tell_of_tag(&search, text);
    }
    bool done = (text == NULL || is_narrowed || find_id(&search, text)) &&
                (search.rows >= search.rows_max || find_events(&search, text, pattern));
    if (done && search.rows == 0 && !search.json)
        fprintf(stderr, "There is no such event.\n");
    search_close(&search);
    return done && search.rows > 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}

static bool find_id(struct search *search, const char *text)
{
    struct uuid id;
    struct buf command = {0};
    struct span reply;
    if (!uuid_parse(span_str(text), &id))
        return true;
    resp_command(&command, (struct span[]){span_str("EGET"), span_str(text)}, 2);
    bool answered = search_ask(search, buf_span(&command), &reply);
    buf_release(&command);
    if (!answered || reply.ptr[0] != '%')
        return answered;
    struct span event[SEARCH_VALUES_MAX] = {0};
    struct resp_item name;
    struct resp_item value;
    bool more = resp_item_next(&reply, &name) == ERR_OK; /* the map's head */
    while (more && resp_item_next(&reply, &name) == ERR_OK) {
        more = resp_item_next(&reply, &value) == ERR_OK;
        for (unsigned i = 0; more && i < FIELDS; i++) {
            if (span_equal(name.text, span_str(fields[i])))
                event[i] = value.text;
        }
    }
    print(search, event);
    search_flush(search);
    return true;
}

static void tell_of_stream(struct search *search, const char *text)
{
    struct resp_client *client = &search->connection.client;
    struct buf command = {0};
    struct span reply;
    resp_command(&command, (struct span[]){span_str("ESVER"), span_str(text)}, 2);
    if (resp_client_send(client, buf_span(&command)) &&
        resp_client_read(client, &reply) == ERR_OK && reply.ptr[0] == ':') {
        struct buf pattern = {0};
        struct buf why = {0};
        /* A pattern can't name a partition key. */
        const bool is_name = pattern_check(span_str(text), &why);
        pattern_escape(span_str(text), &pattern);
        if (is_name)
            tell_command("A stream has this name. Its events: sierradb find --stream",
                         buf_span(&pattern));
        else
            tell_command("A stream has this name. Its events: sierradb tail --from start",
                         strpbrk(text, "*?[") != NULL ? buf_span(&pattern) : span_str(text));
        buf_release(&pattern);
        buf_release(&why);
    }
    buf_release(&command);
}

/* One page is enough for a hint. An error means that the text can't be a tag. */
static void tell_of_tag(struct search *search, const char *text)
{
    const struct span words[] = {span_str("ESTREAMS"), span_str("0"),     span_str("TAGS"),
                                 span_str(text),       span_str("COUNT"), span_str("1")};
    struct resp_client *client = &search->connection.client;
    struct buf command = {0};
    struct span reply;
    struct resp_item rows = {0};
    resp_command(&command, words, sizeof words / sizeof *words);
    bool more =
        resp_client_send(client, buf_span(&command)) && resp_client_read(client, &reply) == ERR_OK;
    while (more && rows.type != '*')
        more = resp_item_next(&reply, &rows) == ERR_OK;
    if (more && rows.parts > 0)
        tell_command("This is also a tag. Its events: sierradb find --tag", span_str(text));
    buf_release(&command);
}

/* Prints a hint with a command, whose last word is quoted for a shell. */
static void tell_command(const char *begin, struct span word)
{
    struct buf quoted = {0};
    text_put_shell_word(&quoted, word, false);
    fprintf(stderr, "%s %.*s\n", begin, (int)quoted.len, (const char *)quoted.ptr);
    buf_release(&quoted);
}

static bool find_events(struct search *search, const char *text, const char *pattern)
{
    char count[24];
    if (text != NULL)
        search_add(search, "TEXT", text);
    if (pattern != NULL)
        search_add(search, "MATCH", pattern);
    snprintf(count, sizeof count, "%lu", min_u64(search->rows_max, FIND_COUNT_MAX));
    search_add(search, "COUNT", count);
    search_add_fields(search, fields, FIELDS);
    return search_run(search, "EFIND", print, search);
}

static void print(void *ctx, const struct span event[SEARCH_VALUES_MAX])
{
    struct search *search = ctx;
    struct uuid key = {{0}};
    struct buf stream = {0};
    if (uuid_parse(event[KEY], &key))
        event_line_print_stream(&key, event[STREAM], &stream);
    const struct event_line line = {.timestamp_ms = resp_text_number(event[TIMESTAMP]),
                                    .stream = buf_span(&stream),
                                    .version = resp_text_number(event[VERSION]),
                                    .name = event[NAME],
                                    .id = event[ID],
                                    .metadata = event[METADATA],
                                    .tags = event[TAGS],
                                    .due_ms = resp_text_number(event[DUE]),
                                    .due_name = event[DUE_NAME],
                                    .payload = event[PAYLOAD]};
    if (search->json)
        event_line_print_json(&line, &search->out);
    else
        event_line_print_text(&line, search->in_colours,
                              search->in_terminal ? TERMINAL_BYTES_MAX : SIZE_MAX, &search->out);
    search->rows++;
    buf_release(&stream);
}
