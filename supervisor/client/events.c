/* Runs `sierradb events`. ENAMES may name a type on several pages, so all pages are collected and
 * added up first. The most frequent type is printed first. */
#include "supervisor/client/events.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/json_line.h"
#include "common/limits.h"
#include "common/utf8.h"
#include "supervisor/client/search.h"

/* The values in a row of ENAMES. */
enum { NAME, EVENTS, BYTES, FIRST, LAST };

struct named {
    uint64_t events, bytes, first_ms, last_ms;
    uint8_t len;
    uint8_t name[EVENT_NAME_LEN_MAX];
};

static void take(void *ctx, const struct span row[SEARCH_VALUES_MAX]);
static size_t add_up(struct named *list, size_t count);
static int by_name(const void *a, const void *b);
static int by_events(const void *a, const void *b);
static void print(struct search *search, const struct named *named);
static void print_size(struct buf *out, uint64_t bytes);

int events_run(const struct options *options)
{
    struct search search;
    struct buf all = {0};
    if (!search_check_pattern(options_get(options, "stream")))
        return 2;
    int status = search_open(&search, options);
    if (status != EXIT_SUCCESS)
        return status;
    if (options_get(options, "stream") != NULL)
        search_add(&search, "MATCH", options_get(options, "stream"));
    const bool done = search_run(&search, "ENAMES", take, &all);
    struct named *list = (struct named *)all.ptr;
    const size_t count = done && all.len > 0 ? add_up(list, all.len / sizeof *list) : 0;
    if (count > 0 && !search.json)
        buf_printf(&search.out, "%12s  %10s  %-19s  NAME\n", "EVENTS", "SIZE", "LATEST");
    for (size_t i = 0; i < count; i++)
        print(&search, &list[i]);
    if (done && count == 0 && !search.json)
        fprintf(stderr, "There are no such events.\n");
    buf_release(&all);
    search_close(&search);
    return done ? EXIT_SUCCESS : EXIT_FAILURE;
}

static void take(void *ctx, const struct span row[SEARCH_VALUES_MAX])
{
    struct named named = {.events = resp_text_number(row[EVENTS]),
                          .bytes = resp_text_number(row[BYTES]),
                          .first_ms = resp_text_number(row[FIRST]),
                          .last_ms = resp_text_number(row[LAST]),
                          .len = (uint8_t)min_u64(row[NAME].len, EVENT_NAME_LEN_MAX)};
    if (named.len > 0)
        memcpy(named.name, row[NAME].ptr, named.len);
    buf_append(ctx, &named, sizeof named);
}

/* Returns how many different names there are. */
static size_t add_up(struct named *list, size_t count)
{
    struct named *sum = list;
    qsort(list, count, sizeof *list, by_name);
    for (const struct named *next = list + 1; next < list + count; next++) {
        if (by_name(sum, next) != 0) {
            *++sum = *next;
            continue;
        }
        sum->events += next->events;
        sum->bytes += next->bytes;
        sum->first_ms = min_u64(sum->first_ms, next->first_ms);
        sum->last_ms = max_u64(sum->last_ms, next->last_ms);
    }
    count = (size_t)(sum - list) + 1;
    qsort(list, count, sizeof *list, by_events);
    return count;
}

static int by_name(const void *a, const void *b)
{
    const struct named *left = a;
    const struct named *right = b;
    return span_compare(span_of(left->name, left->len), span_of(right->name, right->len));
}

static int by_events(const void *a, const void *b)
{
    const uint64_t left = ((const struct named *)a)->events;
    const uint64_t right = ((const struct named *)b)->events;
    return left != right ? (left < right) - (left > right) : by_name(a, b);
}

/* The name stands last, so that no terminal is too narrow for it. */
static void print(struct search *search, const struct named *named)
{
    struct buf *out = &search->out;
    const struct span name = span_of(named->name, named->len);
    if (search->json) {
        json_line_append(out, json_pack("{s:o, s:I, s:I, s:I, s:I}", "name", json_line_bytes(name),
                                        "events", (json_int_t)named->events, "bytes",
                                        (json_int_t)named->bytes, "first_timestamp",
                                        (json_int_t)named->first_ms, "last_timestamp",
                                        (json_int_t)named->last_ms));
        return;
    }
    buf_printf(out, "%12lu  ", named->events);
    print_size(out, named->bytes);
    search_print_time(out, named->last_ms);
    buf_printf(out, "  ");
    utf8_put_visible(out, name.len > 0 ? name : span_str("\"\""));
    buf_printf(out, "\n");
}

static void print_size(struct buf *out, uint64_t bytes)
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB"};
    double size = (double)bytes;
    unsigned unit = 0;
    for (; size >= 1000 && unit < 4; unit++)
        size /= 1024;
    buf_printf(out, "%6.*f %-3s  ", unit > 0, size, units[unit]);
}
