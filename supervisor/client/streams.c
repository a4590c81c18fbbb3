/* `sierradb streams` takes the names from SCAN and sorts them, or with --latest from ESTREAMS,
 * newest first. Each name's length and last event are then read in pipelined batches. A stream that
 * has no events by then is left out. */
#include "supervisor/client/streams.h"

#include <search.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/glob.h"
#include "common/json_line.h"
#include "common/limits.h"
#include "common/stream_name.h"
#include "common/utf8.h"
#include "proto/client/scan_reply.h"
#include "supervisor/client/search.h"

/* --latest prints this many streams, unless -n is given. */
#define LATEST_USUAL 20u
/* Streams whose last events are asked for together. */
#define ASKED_TOGETHER 500u

/* The values in a row of ESTREAMS. */
enum { STREAM, VERSION, NAME, TIMESTAMP };

struct streams {
    struct search search;
    const char *pattern; /* NULL: all */
    /* The names that were met, each a struct span of copy_name. */
    struct buf names; /* pointers to them */
    void *seen;       /* a tsearch tree of the names, for --latest */
};

static bool list_latest(struct streams *streams);
static void take_latest(void *ctx, const struct span row[SEARCH_VALUES_MAX]);
static bool list_by_name(struct streams *streams);
static void add_any_key(struct search *search, const char *pattern);
static void take_matching(void *ctx, const struct span row[SEARCH_VALUES_MAX]);
static void take_name(void *ctx, const struct span row[SEARCH_VALUES_MAX]);
static struct span *copy_name(struct span name);
static int compare_names(const void *a, const void *b);
static int compare_pointed(const void *a, const void *b);
static bool print_names(struct streams *streams, size_t count);
static bool print_some(struct search *search, struct span *const names[], size_t count);
static void print(struct search *search, const struct span row[SEARCH_VALUES_MAX], uint64_t length);

int streams_run(const struct options *options)
{
    if (options->words_count > 2) {
        fprintf(stderr, "sierradb: expected one pattern; quote it, as in 'order-*'\n");
        return 2;
    }
    /* Only SCAN can match a partition key. */
    if (options->words_count == 2 &&
        (options->words[1][0] != '{' || options_get(options, "latest") != NULL) &&
        !search_check_pattern(options->words[1]))
        return 2;
    struct streams streams = {0};
    struct search *search = &streams.search;
    int status = search_open(search, options);
    if (status != EXIT_SUCCESS)
        return status;
    streams.pattern = options->words_count == 2 ? options->words[1] : NULL;
    bool done = options_get(options, "latest") ? list_latest(&streams) : list_by_name(&streams);
    if (done && search->rows == 0 && !search->json)
        fprintf(stderr, options->words_count == 2
                            ? "No stream has such a name; * matches any string.\n"
                            : "There are no streams yet.\n");
    search_close(search);
    return done ? EXIT_SUCCESS : EXIT_FAILURE;
}

static bool list_latest(struct streams *streams)
{
    struct search *search = &streams->search;
    if (streams->pattern != NULL)
        search_add(search, "MATCH", streams->pattern);
    if (search->rows_max == UINT64_MAX)
        search->rows_max = LATEST_USUAL;
    search_add(search, "COUNT", search->rows_max <= 100 ? "100" : "1000");
    bool done =
        search_run(search, "ESTREAMS", take_latest, streams) && print_names(streams, search->rows);
    tdestroy(streams->seen, free);
    buf_release(&streams->names);
    return done;
}

/* Later pages may name a stream again, with an older event. */
static void take_latest(void *ctx, const struct span row[SEARCH_VALUES_MAX])
{
    struct streams *streams = ctx;
    if (tfind(&row[STREAM], &streams->seen, compare_names) != NULL)
        return;
    take_name(streams, row);
    const struct span *copy = ((struct span **)streams->names.ptr)[streams->search.rows - 1];
    const void *added = tsearch(copy, &streams->seen, compare_names);
    ASSERT(added != NULL);
}

static bool list_by_name(struct streams *streams)
{
    struct search *search = &streams->search;
    const uint64_t wanted = search->rows_max;
    search->rows_max = UINT64_MAX; /* the first names are known only at the end */
    search_add(search, "COUNT", "10000");
    if (streams->pattern != NULL)
        add_any_key(search, streams->pattern);
    bool done = search_run(search, "SCAN", take_matching, streams);
    struct span **names = (struct span **)streams->names.ptr;
    const size_t count = search->rows;
    const size_t shown = min_u64(count, wanted);
    if (count > 0)
        qsort((void *)names, count, sizeof(struct span *), compare_pointed);
    done = done && print_names(streams, shown);
    for (size_t i = 0; i < count; i++)
        free(names[i]);
    buf_release(&streams->names);
    return done;
}

/* Puts `*` before the pattern, because SCAN compares a name together with the partition key that
 * may stand before it. take_matching then applies the exact pattern. */
static void add_any_key(struct search *search, const char *pattern)
{
    char *wider;
    const bool widens = pattern[0] != '*' && strlen(pattern) < STREAM_PATTERN_LEN_MAX;
    ASSERT(asprintf(&wider, "%s%s", widens ? "*" : "", pattern) >= 0);
    search_add(search, "MATCH", wider);
    free(wider);
}

static void take_matching(void *ctx, const struct span row[SEARCH_VALUES_MAX])
{
    const char *pattern = ((const struct streams *)ctx)->pattern;
    struct uuid key;
    struct span name;
    stream_name_parse(row[0], &key, &name);
    if (pattern == NULL || glob_match(span_str(pattern), row[0]) ||
        glob_match(span_str(pattern), name))
        take_name(ctx, row);
}

static void take_name(void *ctx, const struct span row[SEARCH_VALUES_MAX])
{
    struct streams *streams = ctx;
    struct span *name = copy_name(row[0]);
    buf_append(&streams->names, (const void *)&name, sizeof(struct span *));
    streams->search.rows++;
}

/* Copies a name into one allocation, with a NUL after its bytes. */
static struct span *copy_name(struct span name)
{
    struct span *copy = calloc(1, sizeof *copy + name.len + 1);
    ASSERT(copy != NULL);
    if (name.len > 0)
        memcpy(copy + 1, name.ptr, name.len);
    *copy = span_of((const uint8_t *)(copy + 1), name.len);
    return copy;
}

static int compare_names(const void *a, const void *b)
{
    return span_compare(*(const struct span *)a, *(const struct span *)b);
}

/* Compares names with their numbers by value, so that order-9 comes before order-10. */
static int compare_pointed(const void *a, const void *b)
{
    const struct span *left = *(const struct span *const *)a;
    const struct span *right = *(const struct span *const *)b;
    return strverscmp((const char *)left->ptr, (const char *)right->ptr);
}

static bool print_names(struct streams *streams, size_t count)
{
    struct span *const *names = (struct span *const *)streams->names.ptr;
    bool done = true;
    streams->search.rows = 0;
    for (size_t at = 0; done && at < count; at += ASKED_TOGETHER)
        done = print_some(&streams->search, names + at, min_u64(count - at, ASKED_TOGETHER));
    return done;
}

static bool print_some(struct search *search, struct span *const names[], size_t count)
{
    static const char *const words[] = {
        "+", "-", "COUNT", "1", "FIELDS", "3", "stream_version", "event_name", "timestamp"};
    const size_t word_count = sizeof words / sizeof *words;
    struct buf commands = {0};
    for (size_t i = 0; i < count; i++) {
        resp_command(&commands, (struct span[]){span_str("XLEN"), *names[i]}, 2);
        resp_command_head(&commands, 2 + word_count);
        resp_command_add(&commands, span_str("ESCAN"));
        resp_command_add(&commands, *names[i]);
        for (size_t k = 0; k < word_count; k++)
            resp_command_add(&commands, span_str(words[k]));
    }
    struct resp_client *client = &search->connection.client;
    /* Where the connection has ended, search_ask says so. */
    (void)resp_client_send(client, buf_span(&commands));
    bool done = true;
    for (size_t i = 0; i < count && done; i++) {
        struct span reply;
        struct scan_reply scan;
        struct span row[SEARCH_VALUES_MAX] = {[STREAM] = *names[i]};
        uint64_t length = 0;
        if (resp_client_read(client, &reply) == ERR_OK && reply.ptr[0] == ':')
            length = resp_text_number(span_of(reply.ptr + 1, reply.len - 3)); /* :12\r\n */
        done = search_ask(search, (struct span){0}, &reply);
        struct buf why = {0};
        if (done && scan_reply_begin(reply, &scan, &why) == ERR_OK &&
            scan_reply_next(&scan, row + VERSION, 3, &why) == ERR_OK)
            print(search, row, length);
        buf_release(&why);
    }
    search_flush(search);
    buf_release(&commands);
    return done;
}

/* Prints a row. The name stands last, so that no terminal is too narrow for it. `length` is 0 if
 * XLEN was refused, and the version then stands in for it. */
static void print(struct search *search, const struct span row[SEARCH_VALUES_MAX], uint64_t length)
{
    struct buf *out = &search->out;
    const uint64_t events = length > 0 ? length : resp_text_number(row[VERSION]) + 1;
    const uint64_t ms = resp_text_number(row[TIMESTAMP]);
    if (search->json) {
        json_line_append(out,
                         json_pack("{s:o, s:I, s:o, s:I}", "stream", json_line_bytes(row[STREAM]),
                                   "events", (json_int_t)events, "last_name",
                                   json_line_bytes(row[NAME]), "last_timestamp", (json_int_t)ms));
    } else {
        if (search->rows == 0)
            buf_printf(out, "%-19s  %10s  STREAM\n", "CHANGED", "EVENTS");
        search_print_time(out, ms);
        buf_printf(out, "  %10lu  ", events);
        utf8_put_visible(out, row[STREAM]);
        buf_printf(out, "\n");
    }
    search->rows++;
}
