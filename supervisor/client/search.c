/* Sends a search command with its cursor, page by page. Output is flushed after each page. */
#include "supervisor/client/search.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "common/cli/time_text.h"
#include "common/clock.h"
#include "common/config_keys.h"
#include "common/utf8.h"
#include "proto/pattern.h"
#include "proto/mismatch.h"
#include "supervisor/operator/selection.h"

/* A search that ends sooner than this shows no progress. */
#define QUIET_MS 500u

static void add_tags(struct search *search, const struct options *options);
static bool add_times(struct search *search, const struct options *options);
static void add_word(struct search *search, const char *word);
static uint64_t take_head(struct span *reply, struct buf *cursor, uint64_t *ret_percent);
static struct resp_item next_item(struct span *reply);
static void show_progress(struct search *search, uint64_t percent);
static void hide_progress(struct search *search);

int search_open(struct search *search, const struct options *options)
{
    const char *last = options_get(options, "last");
    *search = (struct search){.json = options_get(options, "json") != NULL,
                              .in_terminal = isatty(STDOUT_FILENO),
                              .in_colours = isatty(STDOUT_FILENO) && getenv("NO_COLOR") == NULL,
                              .rows_max = UINT64_MAX,
                              .shows_progress = isatty(STDERR_FILENO),
                              .begun_ms = clock_wall_ms()};
    if (last != NULL && (!config_parse_u64(last, &search->rows_max) || search->rows_max == 0)) {
        fprintf(stderr, "sierradb: -n: expected a number from 1 on, got '%s'\n", last);
        return 2;
    }
    selection_warn_of_filters(options);
    if (options->events.count > 0) {
        char count[16];
        snprintf(count, sizeof count, "%u", options->events.count);
        search_add(search, "EVENT", count);
    }
    for (unsigned i = 0; i < options->events.count; i++)
        add_word(search, options->events.values[i]);
    if (options->tags.count > 0)
        add_tags(search, options);
    int status = 2;
    if (add_times(search, options))
        status = connection_open(options, &search->connection) ? EXIT_SUCCESS : EXIT_FAILURE;
    if (status != EXIT_SUCCESS)
        buf_release(&search->words);
    return status;
}

static void add_tags(struct search *search, const struct options *options)
{
    struct buf tags = {0};
    options_join_tags(options, &tags);
    buf_append_zeros(&tags, 1);
    search_add(search, "TAGS", (const char *)tags.ptr);
    buf_release(&tags);
}

static bool add_times(struct search *search, const struct options *options)
{
    static const char *const names[] = {"since", "until"}, *const keywords[] = {"SINCE", "UNTIL"};
    uint64_t ms[] = {0, UINT64_MAX};
    for (unsigned i = 0; i < 2; i++) {
        const char *text = options_get(options, names[i]);
        char digits[24];
        if (text == NULL)
            continue;
        if (!time_text_parse_option(names[i], text, search->begun_ms, &ms[i]))
            return false;
        snprintf(digits, sizeof digits, "%lu", ms[i]);
        search_add(search, keywords[i], digits);
    }
    if (ms[0] > ms[1])
        fprintf(stderr, "sierradb: --since is later than --until: exchange them\n");
    return ms[0] <= ms[1];
}

bool search_check_pattern(const char *pattern)
{
    struct buf why = {0};
    const bool is_pattern = pattern == NULL || pattern_check(span_str(pattern), &why);
    if (!is_pattern)
        fprintf(stderr, "sierradb: %.*s\n", (int)why.len, (const char *)why.ptr);
    else if (pattern != NULL)
        selection_warn(pattern, mismatch_of_pattern(span_str(pattern)));
    buf_release(&why);
    return is_pattern;
}

void search_close(struct search *search)
{
    search_flush(search);
    connection_close(&search->connection);
    buf_release(&search->words);
    buf_release(&search->out);
}

void search_add(struct search *search, const char *keyword, const char *value)
{
    add_word(search, keyword);
    add_word(search, value);
}

void search_add_fields(struct search *search, const char *const fields[], unsigned count)
{
    char digits[16];
    snprintf(digits, sizeof digits, "%u", count);
    search_add(search, "FIELDS", digits);
    for (unsigned i = 0; i < count; i++)
        add_word(search, fields[i]);
}

static void add_word(struct search *search, const char *word)
{
    resp_command_add(&search->words, span_str(word));
    search->word_count++;
}

bool search_run(struct search *search, const char *command, search_taker *take, void *ctx)
{
    struct buf cursor = {0};
    struct buf text = {0};
    bool answered = true;
    buf_printf(&cursor, "0");
    for (bool more = true; more;) {
        struct span reply;
        text.len = 0;
        resp_command_head(&text, 2 + search->word_count);
        resp_command_add(&text, span_str(command));
        resp_command_add(&text, buf_span(&cursor));
        buf_append_span(&text, buf_span(&search->words));
        answered = search_ask(search, buf_span(&text), &reply);
        if (!answered)
            break;
        uint64_t percent = UINT64_MAX;
        uint64_t count = take_head(&reply, &cursor, &percent);
        for (; count > 0 && search->rows < search->rows_max; count--) {
            struct span values[SEARCH_VALUES_MAX];
            search_take_row(&reply, values);
            take(ctx, values);
        }
        search_flush(search);
        more = search->rows < search->rows_max && !span_equal(buf_span(&cursor), span_str("0"));
        if (more)
            show_progress(search, percent);
    }
    buf_release(&cursor);
    buf_release(&text);
    return answered;
}

/* SCAN answers [cursor, rows], the others a map of cursor, percent and rows. Returns how many rows
 * follow. */
static uint64_t take_head(struct span *reply, struct buf *cursor, uint64_t *ret_percent)
{
    const bool is_map = next_item(reply).type == '%';
    if (is_map)
        next_item(reply);
    const struct span next = next_item(reply).text;
    cursor->len = 0;
    buf_append_span(cursor, next.len > 0 ? next : span_str("0"));
    if (is_map) {
        next_item(reply);
        *ret_percent = resp_text_number(next_item(reply).text);
        next_item(reply);
    }
    return next_item(reply).parts;
}

/* Takes the next item off a reply, or returns an empty one at its end. */
static struct resp_item next_item(struct span *reply)
{
    struct resp_item item;
    return resp_item_next(reply, &item) == ERR_OK ? item : (struct resp_item){0};
}

void search_take_row(struct span *reply, struct span values[SEARCH_VALUES_MAX])
{
    const struct resp_item head = next_item(reply);
    const unsigned step = head.type == '%' ? 2 : 1;
    memset(values, 0, SEARCH_VALUES_MAX * sizeof *values);
    values[0] = head.text;
    for (uint64_t i = 0; i < head.parts; i++) {
        const struct span text = next_item(reply).text;
        if (i / step < SEARCH_VALUES_MAX)
            values[i / step] = text; /* a map's value replaces its name */
    }
}

bool search_ask(struct search *search, struct span commands, struct span *ret_reply)
{
    struct resp_client *client = &search->connection.client;
    struct buf why = {0};
    if ((commands.len > 0 && !resp_client_send(client, commands)) ||
        resp_client_read(client, ret_reply) != ERR_OK)
        buf_printf(&why, "the connection ended before the reply came");
    else if (ret_reply->ptr[0] == '-')
        utf8_put_visible(&why, span_of(ret_reply->ptr + 1, ret_reply->len - 3)); /* -text\r\n */
    else
        return true;
    search_flush(search);
    fprintf(stderr, "sierradb: %.*s\n", (int)why.len, (const char *)why.ptr);
    buf_release(&why);
    return false;
}

void search_flush(struct search *search)
{
    hide_progress(search);
    if (search->out.len > 0)
        fwrite(search->out.ptr, 1, search->out.len, stdout);
    search->out.len = 0;
    fflush(stdout);
}

/* Shows the share that is searched, or the number of rows if `percent` is UINT64_MAX. */
static void show_progress(struct search *search, uint64_t percent)
{
    if (!search->shows_progress || clock_wall_ms() - search->begun_ms < QUIET_MS)
        return;
    if (percent <= 100)
        fprintf(stderr, "searching: %lu %% (Ctrl-C stops)", percent);
    else
        fprintf(stderr, "searching: %lu found (Ctrl-C stops)", search->rows);
    search->is_shown = true;
}

static void hide_progress(struct search *search)
{
    if (search->is_shown)
        fprintf(stderr, "\r\033[K");
    search->is_shown = false;
}

void search_print_time(struct buf *out, uint64_t ms)
{
    char text[TIME_TEXT_LEN];
    buf_printf(out, "%s", time_text_print(ms, text));
}
