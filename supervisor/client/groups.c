/* Runs `sierradb groups list`, `rewind`, `delete`, `retry` and `skip`, as a client that sends INFO,
 * XGROUP, XNACK and XACK.
 *
 * `retry` and `skip` first list the parked events, and change nothing unless every id that was
 * given is among them, so that they don't take an event from a worker. `rewind` refuses a number
 * that could mean several things, because a start that is too late would skip events. */
#include "supervisor/client/groups.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/cli/table.h"
#include "common/cli/terminal.h"
#include "common/cli/time_text.h"
#include "common/clock.h"
#include "common/config_keys.h"
#include "common/position.h"
#include "common/utf8.h"
#include "supervisor/client/group_target.h"
#include "supervisor/operator/group_list.h"

/* The node reads a smaller number as a version or a sequence, instead of a time. This one is in
 * 2001, before any store's first event. */
#define TIME_MS_MIN UINT64_C(1000000000000)
#define BATCH_IDS   1000U

enum { KEY, NAME, CONSUMERS, LAG, PENDING, DELAYED, PARKED, OLDEST, COLUMNS };

/* Where a group is moved to. */
struct start {
    char id[GROUP_ID_LEN];         /* the id for XGROUP SETID */
    char text[GROUP_ID_LEN + 16U]; /* the start in words */
};

/* The parked events that a command is about. */
struct choice {
    char *const *wanted; /* none: all */
    unsigned wanted_count;
    bool *is_found; /* one flag for each wanted id */
    struct buf ids; /* struct group_event */
};

static void print_table(struct span section, struct search *search);
static void tell_of_section(struct span section, const struct search *search);
static bool parse_start(const char *text, struct start *ret_start);
static bool is_id(const char *text);
static bool ask_lag(struct group_target *target, uint64_t *ret_lag);
static int release_parked(const struct options *options, bool skips);
static bool choose_event(void *ctx, const struct group_event *event);
static bool check_choice(const struct group_target *target, const struct choice *choice);
static bool send_ids(struct group_target *target, const struct buf *ids, bool skips,
                     uint64_t *done);
static void print_released(struct group_target *target, const struct buf *ids, bool skips,
                           uint64_t done);

/* --- list --- */

int groups_list_run(const struct options *options)
{
    struct group_target all = {0};
    struct search *search = &all.search;
    struct span reply;
    struct span line;
    const int status = search_open(search, options);
    if (status != EXIT_SUCCESS)
        return status;
    const struct span words[] = {span_str("INFO"), span_str("groups")};
    bool is_complete = group_target_ask(&all, words, 2, &reply);
    if (is_complete) {
        const struct span section = group_reply_next(&reply).text;
        for (struct span rest = section; group_list_next(&rest, &line); search->rows++) {
            if (search->json)
                json_line_append(&search->out, group_line_json(line));
        }
        if (!search->json && search->rows > 0)
            print_table(section, search);
        search_flush(search);
        tell_of_section(section, search);
        is_complete = group_section_check(section);
    }
    search_close(search);
    return is_complete ? EXIT_SUCCESS : EXIT_FAILURE;
}

static void print_table(struct span section, struct search *search)
{
    static const char *const titles[COLUMNS] = {"KEY",     "GROUP",   "CONSUMERS", "LAG",
                                                "PENDING", "DELAYED", "PARKED",    "OLDEST"};
    static const char *const fields[OLDEST] = {"key",     "name",    "consumers", "lag",
                                               "pending", "delayed", "parked"};
    struct table table;
    struct span line;
    struct buf text = {0};
    table_init(&table, titles, COLUMNS, 1U << KEY | 1U << NAME);
    while (group_list_next(&section, &line)) {
        char (*row)[TABLE_CELL_LEN] = table_row(&table);
        for (unsigned column = CONSUMERS; column < OLDEST; column++)
            snprintf(row[column], TABLE_CELL_LEN, "%lu%s", group_line_number(line, fields[column]),
                     column == PENDING && group_line_number(line, "full") != 0 ? " (full)" : "");
        if (group_line_number(line, "pending") + group_line_number(line, "parked") > 0)
            table_duration(row[OLDEST], (long long)group_line_number(line, "oldest_ms"));
        for (unsigned column = KEY; column <= NAME; column++) {
            text.len = 0;
            group_line_text(line, fields[column], &text);
            group_put_cell(&table, column, buf_span(&text));
        }
    }
    table_print(&table, terminal_columns(STDOUT_FILENO), &search->out);
    table_release(&table);
    buf_release(&text);
}

/* Prints the remarks to stderr, so that stdout has only the table. */
static void tell_of_section(struct span section, const struct search *search)
{
    const struct span schedules = group_list_find(section, "schedules");
    const uint64_t waiting = group_line_number(schedules, "waiting");
    char due[TIME_TEXT_LEN];
    if (search->json)
        return;
    if (search->rows == 0 && group_list_find(section, "buckets_not_counted").len == 0)
        fprintf(stderr, "There are no consumer groups.\n");
    if (waiting > 0)
        fprintf(stderr, "%lu scheduled event%s; the next is due at %s.\n", waiting,
                waiting == 1 ? " waits" : "s wait",
                time_text_print(group_line_number(schedules, "next_due_ms"), due));
}

/* --- rewind, delete --- */

int groups_rewind_run(const struct options *options)
{
    struct group_target target;
    struct start start = {0};
    struct span reply;
    uint64_t lag = 0;
    /* The words are `groups rewind KEY GROUP START`. */
    if (options->words_count == 5 && !parse_start(options->words[4], &start))
        return 2;
    const int status = group_target_open(&target, options, 1, 1);
    if (status != EXIT_SUCCESS)
        return status;
    struct buf *out = &target.search.out;
    const struct span words[] = {span_str("XGROUP"), span_str("SETID"), target.key, target.name,
                                 span_str(start.id)};
    const bool done = group_target_ask(&target, words, sizeof words / sizeof *words, &reply);
    const bool has_lag = done && ask_lag(&target, &lag);
    if (done && target.search.json) {
        json_t *json = group_target_json(&target);
        json_object_set_new(json, "after", json_string(start.id));
        if (has_lag)
            json_line_set_number(json, "lag", lag);
        json_line_append(out, json);
    } else if (done) {
        group_target_print(&target, out);
        buf_printf(out, has_lag ? " continues %s; its lag is %lu\n" : " continues %s\n", start.text,
                   lag);
    }
    search_close(&target.search);
    return done ? EXIT_SUCCESS : EXIT_FAILURE;
}

/* False: a message went to stderr. */
static bool parse_start(const char *text, struct start *ret_start)
{
    char time[TIME_TEXT_LEN];
    uint64_t ms = 0;
    const bool is_time = time_text_parse_moment(text, clock_wall_ms(), &ms);
    if (strcmp(text, "start") == 0 || strcmp(text, "0") == 0 || (is_time && ms <= TIME_MS_MIN)) {
        *ret_start = (struct start){"0", "at the first event"};
    } else if (strcmp(text, "end") == 0) {
        *ret_start = (struct start){"$", "with new events"};
    } else if (is_time) {
        /* A group starts after an id, and the time itself is meant to be included. */
        snprintf(ret_start->id, sizeof ret_start->id, "%lu-%lu", ms - 1, POSITIONS_PER_MS - 1);
        snprintf(ret_start->text, sizeof ret_start->text, "at %s", time_text_print_zoned(ms, time));
    } else if (is_id(text)) {
        snprintf(ret_start->id, sizeof ret_start->id, "%s", text);
        snprintf(ret_start->text, sizeof ret_start->text, "after %s", text);
    } else {
        fprintf(stderr,
                "sierradb: expected start, end, an id (17-1), a position, how long ago (10m, 2h, "
                "7d) or a time (2026-12-24, '2026-12-24 18:30'), got '%s'\n",
                text);
        return false;
    }
    return true;
}

/* Whether the text is an id such as 17-1, or a bare number from TIME_MS_MIN on. A smaller number
 * may be meant as a year, a count or Unix seconds. As a version beyond the stream's end, it would
 * make the group skip events that are yet to come. */
static bool is_id(const char *text)
{
    static const char digits[] = "0123456789";
    const size_t len = strspn(text, digits);
    uint64_t number;
    if (text[len] == '\0')
        return config_parse_u64(text, &number) && number >= TIME_MS_MIN;
    const char *second = text + len + 1;
    const bool is_month = len == 4 && strlen(second) == 2; /* 2026-12 */
    return !is_month && len > 0 && text[len] == '-' && *second != '\0' &&
           second[strspn(second, digits)] == '\0' && strlen(text) < GROUP_ID_LEN;
}

/* Asks for the group's lag. Returns false also for a user who may move the group, but not read its
 * key. */
static bool ask_lag(struct group_target *target, uint64_t *ret_lag)
{
    /* A row of XINFO GROUPS has the two fields at these indexes. */
    enum { GROUP_NAME = 0, GROUP_LAG = 5 };
    const struct span words[] = {span_str("XINFO"), span_str("GROUPS"), target->key};
    struct span reply;
    struct span values[SEARCH_VALUES_MAX];
    if (!group_target_try(target, words, 3, &reply))
        return false;
    for (uint64_t count = group_reply_next(&reply).parts; count > 0; count--) {
        search_take_row(&reply, values);
        if (span_equal(values[GROUP_NAME], target->name)) {
            *ret_lag = resp_text_number(values[GROUP_LAG]);
            return true;
        }
    }
    return false;
}

int groups_delete_run(const struct options *options)
{
    struct group_target target;
    struct span reply;
    const int status = group_target_open(&target, options, 0, 0);
    if (status != EXIT_SUCCESS)
        return status;
    const struct span words[] = {span_str("XGROUP"), span_str("DESTROY"), target.key, target.name};
    const bool answered = group_target_ask(&target, words, 4, &reply);
    const bool done = answered && resp_text_number(group_reply_next(&reply).text) > 0;
    if (done && target.search.json) {
        json_t *json = group_target_json(&target);
        json_object_set_new(json, "deleted", json_true());
        json_line_append(&target.search.out, json);
    } else if (done) {
        group_target_print(&target, &target.search.out);
        buf_printf(&target.search.out, " is deleted\n");
    } else if (answered) {
        group_target_tell_missing(&target);
    }
    search_close(&target.search);
    return done ? EXIT_SUCCESS : EXIT_FAILURE;
}

/* --- retry, skip --- */

int groups_retry_run(const struct options *options)
{
    return release_parked(options, false);
}

int groups_skip_run(const struct options *options)
{
    return release_parked(options, true);
}

static int release_parked(const struct options *options, bool skips)
{
    struct group_target target;
    const int status = group_target_open(&target, options, 0, UINT_MAX);
    if (status != EXIT_SUCCESS)
        return status;
    struct choice choice = {.wanted = options->words + 4, .wanted_count = options->words_count - 4};
    choice.is_found = calloc(choice.wanted_count + 1, sizeof *choice.is_found);
    ASSERT(choice.is_found != NULL);
    bool ok =
        group_target_walk(&target, true, choose_event, &choice) && check_choice(&target, &choice);
    if (ok) {
        const size_t count = BUF_COUNT(struct group_event, &choice.ids);
        uint64_t done = 0;
        const bool answered = send_ids(&target, &choice.ids, skips, &done);
        ok = answered && done == count;
        if (ok)
            print_released(&target, &choice.ids, skips, done);
        else if (answered || done > 0)
            fprintf(stderr, "sierradb: only %lu of %zu events were %s%s\n", done, count,
                    skips ? "skipped" : "released",
                    answered ? ": the others were no longer parked" : "");
    }
    free(choice.is_found);
    buf_release(&choice.ids);
    search_close(&target.search);
    return ok ? EXIT_SUCCESS : EXIT_FAILURE;
}

static bool choose_event(void *ctx, const struct group_event *event)
{
    struct choice *choice = ctx;
    bool is_wanted = choice->wanted_count == 0;
    for (unsigned i = 0; i < choice->wanted_count; i++) {
        if (strcmp(choice->wanted[i], event->id) == 0)
            is_wanted = choice->is_found[i] = true;
    }
    if (is_wanted)
        BUF_PUSH(struct group_event, &choice->ids, *event);
    return true;
}

/* False: a message went to stderr. */
static bool check_choice(const struct group_target *target, const struct choice *choice)
{
    struct buf text = {0};
    for (unsigned i = 0; i < choice->wanted_count; i++) {
        if (choice->is_found[i])
            continue;
        buf_printf(&text, "sierradb: no parked event has the id '");
        utf8_put_visible(&text, span_str(choice->wanted[i]));
        buf_printf(&text, "'\n");
    }
    if (text.len > 0) {
        buf_printf(&text, "Nothing was changed. The ids are in `sierradb groups show ");
        group_print_arguments(target->key, target->name, &text);
        buf_printf(&text, "`.\n");
    } else if (choice->ids.len == 0) {
        buf_printf(&text, "sierradb: this group has no parked events\n");
    }
    const bool ok = text.len == 0;
    if (!ok)
        fwrite(text.ptr, 1, text.len, stderr);
    buf_release(&text);
    return ok;
}

/* Adds to *done what the node has done. False: a message went to stderr. */
static bool send_ids(struct group_target *target, const struct buf *ids, bool skips, uint64_t *done)
{
    const struct group_event *events = BUF_ITEMS(struct group_event, ids);
    const size_t total = BUF_COUNT(struct group_event, ids);
    for (size_t at = 0; at < total; at += BATCH_IDS) {
        const size_t count = min_u64(total - at, BATCH_IDS);
        char digits[24];
        struct span reply;
        snprintf(digits, sizeof digits, "%zu", count);
        /* XACK uses only the first three words. SILENT releases an event without counting a
         * failure. */
        struct span words[6 + BATCH_IDS] = {span_str(skips ? "XACK" : "XNACK"),
                                            target->key,
                                            target->name,
                                            span_str("SILENT"),
                                            span_str("IDS"),
                                            span_str(digits)};
        const size_t first = skips ? 3 : 6;
        for (size_t i = 0; i < count; i++)
            words[first + i] = span_str(events[at + i].id);
        if (!group_target_ask(target, words, first + count, &reply))
            return false;
        *done += resp_text_number(group_reply_next(&reply).text);
    }
    return true;
}

/* Prints the result with the ids, because the group keeps no record of what was skipped. */
static void print_released(struct group_target *target, const struct buf *ids, bool skips,
                           uint64_t done)
{
    const struct group_event *events = BUF_ITEMS(struct group_event, ids);
    struct buf *out = &target->search.out;
    if (target->search.json) {
        json_t *json = group_target_json(target);
        json_t *list = json_array();
        for (size_t i = 0; i < done; i++)
            json_array_append_new(list, json_string(events[i].id));
        json_object_set_new(json, skips ? "skipped" : "retried", list);
        json_line_append(out, json);
        return;
    }
    group_target_print(target, out);
    buf_printf(out, " %s %lu event%s:", skips ? "has skipped" : "retries", done,
               done == 1 ? "" : "s");
    for (size_t i = 0; i < done; i++)
        buf_printf(out, " %s", events[i].id);
    buf_printf(out, "\n");
}
