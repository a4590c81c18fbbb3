/* Finds the last events by pages that have only numbers and times. A `position` here is an event's
 * number in its source: a version, a sequence, or a position if the source is the global order. If
 * the selection is `of_all`, the server applies its filter; otherwise the sources are named
 * streams, which are filtered here. */
#include "supervisor/operator/newest.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "common/assert.h"
#include "common/merge.h"
#include "proto/client/scan_reply.h"

#define PAGE_EVENTS_MAX 1000u
#define FIELDS_MAX      16u
#define NOTICE_S        2
/* Requests for this many events are pipelined. */
#define BATCH_EVENTS 100u

struct newest_event {
    uint32_t source; /* the index of the event's source */
    uint64_t position;
};

struct entry {
    uint64_t position, timestamp_ms;
};

/* Events of one source, the newest first. */
struct page {
    struct entry *entries;
    uint32_t at, count; /* entries[at] is the next one */
    uint64_t end;       /* further events stand before this position; 0: there are none */
};

struct search {
    struct resp_client *client;
    const struct sources *sources;
    struct page *pages; /* one page for each source */
    uint32_t count, page_events;
    unsigned seconds_max;
    time_t begin;
    bool is_late, is_told;
    struct buf *why;
};

static enum err load_pages(struct search *search);
static bool is_late(struct search *search);
static bool is_used_up(const struct page *page);
static void ask_page(const struct search *search, uint32_t source, struct buf *commands);
static unsigned page_fields(const struct selection *selection);
static void ask(const struct sources *sources, uint32_t source, uint64_t from, const char *to,
                uint32_t count, const char *const fields[], unsigned fields_count,
                struct buf *commands);
static enum err take_page(const struct search *search, struct page *page, struct span reply);
static uint64_t key_of(const struct page *page);
static enum err read_next(struct newest *newest, struct resp_client *client, unsigned fields_count,
                          void (*take)(void *ctx, const struct span values[]), void *ctx,
                          struct buf *why);

/* --- Finding the events --- */

enum err newest_find(struct newest *newest, struct resp_client *client,
                     const struct sources *sources, uint64_t wanted, unsigned seconds_max,
                     struct buf *why)
{
    struct search search = {.client = client,
                            .sources = sources,
                            .pages = calloc(sources->count, sizeof(struct page)),
                            .count = sources->count,
                            .page_events = (uint32_t)min_u64(wanted, PAGE_EVENTS_MAX),
                            .seconds_max = seconds_max,
                            .begin = time(NULL),
                            .why = why};
    struct newest_event *events = calloc(wanted, sizeof *events);
    ASSERT(search.pages != NULL && events != NULL);
    for (uint32_t i = 0; i < search.count; i++)
        search.pages[i].end = sources->list[i].end;
    uint64_t first = wanted; /* the array is filled from its end on */
    enum err err = load_pages(&search);
    struct merge merge = {0};
    for (uint32_t i = 0; i < search.count; i++) {
        if (search.pages[i].count > 0)
            merge_add(&merge, i, key_of(&search.pages[i]));
    }
    while (err == ERR_OK && first > 0 && merge_first(&merge) != NULL) {
        uint32_t source = merge_first(&merge)->source;
        struct page *page = &search.pages[source];
        ASSERT(page->entries != NULL);
        events[--first] = (struct newest_event){source, page->entries[page->at++].position};
        if (first > 0 && is_used_up(page))
            err = load_pages(&search);
        if (page->at < page->count)
            merge_move_first(&merge, key_of(page));
        else
            merge_remove_first(&merge);
    }
    merge_release(&merge);
    for (uint32_t i = 0; i < search.count; i++)
        free(search.pages[i].entries);
    free(search.pages);
    if (err != ERR_OK) {
        free(events);
        return err;
    }
    memmove(events, events + first, (wanted - first) * sizeof *events);
    *newest = (struct newest){.events = events, .count = wanted - first, .is_cut = search.is_late};
    return ERR_OK;
}

/* Reads until each page has an event or its source has none left, since a filter may skip many. */
static enum err load_pages(struct search *search)
{
    struct buf commands = {0};
    enum err err = ERR_OK;
    while (err == ERR_OK) {
        commands.len = 0;
        for (uint32_t i = 0; i < search->count; i++) {
            if (is_used_up(&search->pages[i]))
                ask_page(search, i, &commands);
        }
        if (commands.len == 0 || is_late(search))
            break;
        if (!resp_client_send(search->client, buf_span(&commands)))
            err = ERR_DOWN;
        for (uint32_t i = 0; err == ERR_OK && i < search->count; i++) {
            struct span reply;
            if (!is_used_up(&search->pages[i]))
                continue;
            err = resp_client_read(search->client, &reply);
            if (err == ERR_OK)
                err = take_page(search, &search->pages[i], reply);
        }
    }
    buf_release(&commands);
    return err;
}

/* Whether the time limit has passed. A long search also tells the user what it is doing. */
static bool is_late(struct search *search)
{
    time_t seconds = time(NULL) - search->begin;
    if (search->seconds_max > 0 && seconds >= search->seconds_max)
        search->is_late = true;
    else if (seconds >= NOTICE_S && !search->is_told) {
        fprintf(stderr, "sierradb: looking for the last events\n");
        search->is_told = true;
    }
    return search->is_late;
}

static bool is_used_up(const struct page *page)
{
    return page->at == page->count && page->end > 0;
}

static void ask_page(const struct search *search, uint32_t source, struct buf *commands)
{
    const struct sources *sources = search->sources;
    const char *const fields[] = {sources->words->number, "timestamp", "event_name", "tags"};
    ask(sources, source, search->pages[source].end - 1, "-", search->page_events, fields,
        page_fields(sources->selection), commands);
}

/* A stream's scan has no filter: the names and tags of its events are compared here. */
static unsigned page_fields(const struct selection *selection)
{
    if (selection->of_all)
        return 2;
    return selection->tags.len > 0 ? 4 : 3;
}

/* Appends a scan from `from` to `to`, or of the one event at `from` if `to` is NULL. */
static void ask(const struct sources *sources, uint32_t source, uint64_t from, const char *to,
                uint32_t count, const char *const fields[], unsigned fields_count,
                struct buf *commands)
{
    const struct selection *selection = sources->selection;
    unsigned filter_words = selection->of_all ? selection->filter_words : 0;
    char numbers[3][24];
    snprintf(numbers[0], sizeof numbers[0], "%lu", from);
    snprintf(numbers[1], sizeof numbers[1], "%u", count);
    snprintf(numbers[2], sizeof numbers[2], "%u", fields_count);
    resp_command_head(commands, 8 + fields_count + filter_words);
    resp_command_add(commands, span_str(sources->words->scan));
    resp_command_add(commands, span_str(sources->list[source].text));
    resp_command_add(commands, span_str(numbers[0]));
    resp_command_add(commands, span_str(to != NULL ? to : numbers[0]));
    resp_command_add(commands, span_str("COUNT"));
    resp_command_add(commands, span_str(numbers[1]));
    resp_command_add(commands, span_str("FIELDS"));
    resp_command_add(commands, span_str(numbers[2]));
    for (unsigned i = 0; i < fields_count; i++)
        resp_command_add(commands, span_str(fields[i]));
    if (filter_words > 0)
        buf_append_span(commands, buf_span(&selection->filter));
}

static enum err take_page(const struct search *search, struct page *page, struct span reply)
{
    const struct selection *selection = search->sources->selection;
    struct scan_reply scan;
    enum err err = scan_reply_begin(reply, &scan, search->why);
    if (err != ERR_OK)
        return err;
    if (page->entries == NULL)
        page->entries = calloc(search->page_events, sizeof *page->entries);
    ASSERT(page->entries != NULL);
    page->at = page->count = 0;
    uint64_t end = scan.next + 1; /* an unfiltered scan ends at its last event instead */
    while (err == ERR_OK && scan.count > 0 && page->count < search->page_events) {
        struct span values[4] = {0};
        err = scan_reply_next(&scan, values, page_fields(selection), search->why);
        if (err != ERR_OK)
            break;
        struct entry entry = {resp_text_number(values[0]), resp_text_number(values[1])};
        if (selection->of_all || selection_has_event(selection, values[2], values[3]))
            page->entries[page->count++] = entry;
        if (!selection->of_all || selection->filter_words == 0)
            end = entry.position;
    }
    page->end = scan.more ? end : 0;
    return err;
}

/* The page with the latest next event comes first. */
static uint64_t key_of(const struct page *page)
{
    return UINT64_MAX - page->entries[page->at].timestamp_ms;
}

/* --- Reading them --- */

enum err newest_read(struct newest *newest, struct resp_client *client,
                     const struct sources *sources, const char *const fields[],
                     unsigned fields_count, void (*take)(void *ctx, const struct span values[]),
                     void *ctx, struct buf *why)
{
    enum err err = ERR_OK;
    while (err == ERR_OK && newest->read < newest->count) {
        size_t end = min_u64(newest->read + BATCH_EVENTS, newest->count);
        struct buf commands = {0};
        for (size_t i = newest->read; i < end; i++) {
            const struct newest_event *event = &newest->events[i];
            ask(sources, event->source, event->position, NULL, 1, fields, fields_count, &commands);
        }
        if (!resp_client_send(client, buf_span(&commands)))
            err = ERR_DOWN;
        buf_release(&commands);
        while (err == ERR_OK && newest->read < end)
            err = read_next(newest, client, fields_count, take, ctx, why);
    }
    return err;
}

static enum err read_next(struct newest *newest, struct resp_client *client, unsigned fields_count,
                          void (*take)(void *ctx, const struct span values[]), void *ctx,
                          struct buf *why)
{
    struct span reply, values[FIELDS_MAX] = {0};
    struct scan_reply scan;
    ASSERT(fields_count <= FIELDS_MAX);
    enum err err = resp_client_read(client, &reply);
    if (err == ERR_OK)
        err = scan_reply_begin(reply, &scan, why);
    bool is_there = err == ERR_OK && scan.count > 0; /* else it was deleted meanwhile */
    if (is_there)
        err = scan_reply_next(&scan, values, fields_count, why);
    if (err != ERR_OK)
        return err;
    if (is_there)
        take(ctx, values);
    newest->read++;
    return ERR_OK;
}

uint64_t newest_first(const struct newest *newest)
{
    ASSERT(newest->count > 0);
    return newest->events[0].position;
}

void newest_release(struct newest *newest)
{
    free(newest->events);
    *newest = (struct newest){0};
}
