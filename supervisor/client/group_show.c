/* Runs `sierradb groups show`. It asks INFO, XINFO and XPENDING, and prints tables or one JSON
 * object. Each list shows its first rows_max rows, and counts the rest. The settings come from
 * INFO, because XGROUP CONFIG needs permission to write. */
#include "supervisor/client/group_show.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/cli/terminal.h"
#include "common/utf8.h"
#include "proto/client/scan_reply.h"
#include "proto/groups.h"
#include "proto/key.h"
#include "supervisor/client/group_target.h"
#include "supervisor/operator/event_line.h"
#include "supervisor/operator/group_list.h"

#define ROWS_DEFAULT  20U
#define REASON_COLUMN 5U

/* XPENDING doesn't tell a delayed event from one that was released without a delay. */
enum list { CONSUMERS, HELD, DELAYED, PARKED, LISTS };

struct rows {
    struct table table;
    json_t *json, *row; /* an array, and its last object */
    uint64_t count, shown;
};

struct show {
    struct group_target target;
    struct buf line; /* the group's line of INFO */
    bool is_complete;
    uint64_t rows_max;
    struct rows lists[LISTS];
    struct buf parked; /* struct group_event: those that are shown */
};

static void init_lists(struct show *show);
static bool ask_consumers(struct show *show);
static bool ask_line(struct show *show);
static bool is_same_key(const struct show *show, struct span listed);
static bool take_pending(void *ctx, const struct group_event *event);
static bool take_parked(void *ctx, const struct group_event *event);
static void add_parked(struct show *show, const struct group_event *event);
static void add_reason(struct show *show, const char *id);
static bool ask_event(struct show *show, const char *id, struct span values[SEARCH_VALUES_MAX]);
static bool add_row(struct show *show, enum list list);
static void put_text(struct rows *rows, unsigned column, const char *key, struct span text);
static void put_number(struct rows *rows, unsigned column, const char *key, uint64_t number);
static void put_duration(struct rows *rows, unsigned column, const char *key, uint64_t ms);
static void print_json(struct show *show);
static void print_text(struct show *show);
static void print_settings(struct span line, struct buf *out);
static void print_ms(uint64_t ms, struct buf *out);

int group_show_run(const struct options *options)
{
    struct show show = {0};
    struct group_target *target = &show.target;
    const int status = group_target_open(target, options, 0, 0);
    if (status != EXIT_SUCCESS)
        return status;
    show.rows_max = options_get(options, "last") != NULL ? target->search.rows_max : ROWS_DEFAULT;
    init_lists(&show);
    const bool done = ask_consumers(&show) && ask_line(&show) &&
                      group_target_walk(target, false, take_pending, &show) &&
                      group_target_walk(target, true, take_parked, &show);
    for (size_t i = 0; done && i < BUF_COUNT(struct group_event, &show.parked); i++)
        add_parked(&show, BUF_ITEMS(struct group_event, &show.parked) + i);
    if (done && target->search.json)
        print_json(&show);
    else if (done)
        print_text(&show);
    for (unsigned i = 0; i < LISTS; i++) {
        table_release(&show.lists[i].table);
        json_decref(show.lists[i].json);
    }
    buf_release(&show.line);
    buf_release(&show.parked);
    search_close(&target->search);
    return done && show.is_complete ? EXIT_SUCCESS : EXIT_FAILURE;
}

/* The last argument of table_init has a bit for each column that is aligned left. */
static void init_lists(struct show *show)
{
    static const char *const consumers[] = {"CONSUMER", "PENDING", "IDLE"};
    static const char *const held[] = {"ID", "DELIVERIES", "IDLE", "CONSUMER"};
    static const char *const parked[] = {"ID", "DELIVERIES", "STREAM", "VERSION", "TYPE", "REASON"};
    table_init(&show->lists[CONSUMERS].table, consumers, 3, 1U);
    table_init(&show->lists[HELD].table, held, 4, 1U | 1U << 3);
    table_init(&show->lists[DELAYED].table, held, 2, 1U);
    table_init(&show->lists[PARKED].table, parked, 6, 1U | 1U << 2 | 1U << 4 | 1U << REASON_COLUMN);
    show->lists[PARKED].table.hidden = 1U << REASON_COLUMN;
    for (unsigned i = 0; i < LISTS; i++)
        show->lists[i].json = json_array();
}

/* --- asking --- */

static bool ask_consumers(struct show *show)
{
    struct group_target *target = &show->target;
    struct rows *rows = &show->lists[CONSUMERS];
    const struct span words[] = {span_str("XINFO"), span_str("CONSUMERS"), target->key,
                                 target->name};
    struct span reply;
    struct span values[SEARCH_VALUES_MAX];
    if (!group_target_ask(target, words, 4, &reply))
        return false;
    for (uint64_t count = group_reply_next(&reply).parts; count > 0; count--) {
        search_take_row(&reply, values);
        if (span_equal(values[0], span_str(GROUP_PARKED)))
            continue;
        rows->count++;
        if (!add_row(show, CONSUMERS))
            continue;
        put_text(rows, 0, "name", values[0]);
        put_number(rows, 1, "pending", resp_text_number(values[1]));
        put_duration(rows, 2, "idle_ms", resp_text_number(values[2]));
    }
    return true;
}

static bool ask_line(struct show *show)
{
    const struct span words[] = {span_str("INFO"), span_str("groups")};
    struct span reply;
    struct span line;
    struct buf key = {0};
    struct buf name = {0};
    if (!group_target_ask(&show->target, words, 2, &reply))
        return false;
    struct span section = group_reply_next(&reply).text;
    show->is_complete = group_section_check(section);
    while (show->line.len == 0 && group_list_next(&section, &line)) {
        key.len = name.len = 0;
        group_line_text(line, "key", &key);
        group_line_text(line, "name", &name);
        if (span_equal(buf_span(&name), show->target.name) && is_same_key(show, buf_span(&key)))
            buf_append_span(&show->line, line);
    }
    buf_release(&key);
    buf_release(&name);
    if (show->line.len == 0 && show->is_complete)
        group_target_tell_missing(&show->target);
    return show->line.len > 0;
}

/* A stream can be written with or without its partition key. */
static bool is_same_key(const struct show *show, struct span listed)
{
    const struct key key =
        key_parse(show->target.key, show->target.search.connection.partition_count);
    struct buf text = {0};
    key_print(&key, &text);
    const bool is_same = span_equal(buf_span(&text), listed);
    buf_release(&text);
    return is_same;
}

static bool take_pending(void *ctx, const struct group_event *event)
{
    struct show *show = ctx;
    const enum list list = event->is_held ? HELD : DELAYED;
    struct rows *rows = &show->lists[list];
    rows->count++;
    if (!add_row(show, list))
        return true;
    put_text(rows, 0, "id", span_str(event->id));
    put_number(rows, 1, "deliveries", event->deliveries);
    if (event->is_held) {
        put_duration(rows, 2, "idle_ms", event->idle_ms);
        put_text(rows, 3, "consumer", event->consumer);
    }
    return true;
}

static bool take_parked(void *ctx, const struct group_event *event)
{
    struct show *show = ctx;
    if (show->lists[PARKED].count++ < show->rows_max)
        BUF_PUSH(struct group_event, &show->parked, *event);
    return true;
}

static void add_parked(struct show *show, const struct group_event *event)
{
    enum { KEY, STREAM, VERSION, NAME };
    struct rows *rows = &show->lists[PARKED];
    struct span values[SEARCH_VALUES_MAX];
    struct uuid key;
    struct buf stream = {0};
    (void)add_row(show, PARKED);
    put_text(rows, 0, "id", span_str(event->id));
    put_number(rows, 1, "deliveries", event->deliveries);
    add_reason(show, event->id);
    if (!ask_event(show, event->id, values) || !uuid_parse(values[KEY], &key))
        return;
    event_line_print_stream(&key, values[STREAM], &stream);
    put_text(rows, 2, "stream", buf_span(&stream));
    put_number(rows, 3, "version", resp_text_number(values[VERSION]));
    put_text(rows, 4, "name", values[NAME]);
    buf_release(&stream);
}

static void add_reason(struct show *show, const char *id)
{
    enum { REASON = 4 };
    struct group_target *target = &show->target;
    struct rows *rows = &show->lists[PARKED];
    const struct span words[] = {span_str("XPENDING"), target->key,           target->name,
                                 span_str("REASONS"),  span_str(id),          span_str(id),
                                 span_str("1"),        span_str(GROUP_PARKED)};
    struct span values[SEARCH_VALUES_MAX];
    struct span reply;
    if (!group_target_ask(target, words, 8, &reply) || group_reply_next(&reply).parts == 0)
        return;
    search_take_row(&reply, values);
    if (values[REASON].len == 0)
        return;
    rows->table.hidden = 0;
    put_text(rows, REASON_COLUMN, "reason", values[REASON]);
}

/* Reads the event with this id. Returns false also for a user who may read the group's key, but not
 * the event's partition. */
static bool ask_event(struct show *show, const char *id, struct span values[SEARCH_VALUES_MAX])
{
    struct group_target *target = &show->target;
    const struct key key = key_parse(target->key, target->search.connection.partition_count);
    char *dash;
    const uint64_t first = strtoull(id, &dash, 10);
    /* An id under a key of all partitions is PARTITION-(SEQUENCE+1). */
    const bool is_of_all = key.kind == KEY_OF_GROUPS && *dash == '-';
    char partition[24];
    char number[24];
    snprintf(partition, sizeof partition, "%lu", is_of_all ? first : key.partition);
    snprintf(number, sizeof number, "%llu", is_of_all ? strtoull(dash + 1, NULL, 10) - 1 : first);
    const bool is_stream = key.kind == KEY_STREAM;
    const struct span words[] = {span_str(is_stream ? "ESCAN" : "EPSCAN"),
                                 is_stream ? target->key : span_str(partition),
                                 span_str(number),
                                 span_str(number),
                                 span_str("FIELDS"),
                                 span_str("4"),
                                 span_str("partition_key"),
                                 span_str("stream_id"),
                                 span_str("stream_version"),
                                 span_str("event_name")};
    struct span reply;
    struct scan_reply scan;
    struct buf why = {0};
    const bool is_found = group_target_try(target, words, sizeof words / sizeof *words, &reply) &&
                          scan_reply_begin(reply, &scan, &why) == ERR_OK &&
                          scan_reply_next(&scan, values, 4, &why) == ERR_OK;
    buf_release(&why);
    return is_found;
}

/* --- rows, in both forms at once --- */

/* Begins a row. Returns false if the list already has rows_max. */
static bool add_row(struct show *show, enum list list)
{
    struct rows *rows = &show->lists[list];
    if (rows->shown == show->rows_max)
        return false;
    table_row(&rows->table);
    rows->shown++;
    rows->row = json_object();
    json_array_append_new(rows->json, rows->row);
    return true;
}

static void put_text(struct rows *rows, unsigned column, const char *key, struct span text)
{
    group_put_cell(&rows->table, column, text);
    json_object_set_new(rows->row, key, json_line_bytes(text));
}

static void put_number(struct rows *rows, unsigned column, const char *key, uint64_t number)
{
    char cell[24];
    snprintf(cell, sizeof cell, "%lu", number);
    table_put(&rows->table, column, cell);
    json_line_set_number(rows->row, key, number);
}

static void put_duration(struct rows *rows, unsigned column, const char *key, uint64_t ms)
{
    char cell[TABLE_CELL_LEN];
    table_duration(cell, (long long)ms);
    table_put(&rows->table, column, cell);
    json_line_set_number(rows->row, key, ms);
}

/* --- printing --- */

static void print_json(struct show *show)
{
    static const char *const keys[LISTS] = {"consumer_list", "pending_events", "delayed_events",
                                            "parked_events"};
    json_t *json = group_line_json(buf_span(&show->line));
    bool is_truncated = false;
    for (unsigned i = 0; i < LISTS; i++) {
        json_object_set(json, keys[i], show->lists[i].json);
        is_truncated |= show->lists[i].shown < show->lists[i].count;
    }
    json_object_set_new(json, "truncated", json_boolean(is_truncated));
    json_line_append(&show->target.search.out, json);
}

static void print_text(struct show *show)
{
    static const char *const titles[LISTS] = {"Consumers", "Events that consumers hold",
                                              "Delayed or released events", "Parked events"};
    const struct span line = buf_span(&show->line);
    struct buf *out = &show->target.search.out;
    group_target_print(&show->target, out);
    buf_printf(out, ": lag %lu, %lu pending, %lu of them delayed, %lu parked\n",
               group_line_number(line, "lag"), group_line_number(line, "pending"),
               group_line_number(line, "delayed"), group_line_number(line, "parked"));
    if (group_line_number(line, "full") != 0)
        buf_printf(out, "It delivers no new events, because too many are pending.\n");
    print_settings(line, out);
    for (unsigned i = 0; i < LISTS; i++) {
        const struct rows *rows = &show->lists[i];
        if (rows->count == 0)
            continue;
        buf_printf(out, "\n%s", titles[i]);
        if (rows->shown < rows->count)
            buf_printf(out, " (the first %lu of %lu; -n shows more)", rows->shown, rows->count);
        buf_printf(out, ":\n");
        table_print(&rows->table, terminal_columns(STDOUT_FILENO), out);
    }
}

/* A group on a stream has no order, and the node's default lease and limit of deliveries don't
 * apply to it. */
static void print_settings(struct span line, struct buf *out)
{
    const char *order = group_line_order(line);
    struct buf filter = {0};
    if (order != NULL)
        buf_printf(out, "order           per %s\n", order[0] == 'k' ? "partition key" : "stream");
    else
        buf_printf(out, "order           none\n");
    buf_printf(out, "lease           ");
    if (group_line_number(line, "lease") != 0)
        print_ms(group_line_number(line, "lease"), out);
    else
        buf_printf(out, order != NULL ? "default (groups.lease_ms)" : "none");
    buf_printf(out, "\nmax deliveries  ");
    if (group_line_number(line, "max_deliveries") != 0)
        buf_printf(out, "%lu", group_line_number(line, "max_deliveries"));
    else
        buf_printf(out, order != NULL ? "default (groups.max_deliveries)" : "no limit");
    buf_printf(out, "\nbackoff         ");
    if (group_line_number(line, "backoff_max") != 0) {
        print_ms(group_line_number(line, "backoff_first"), out);
        buf_printf(out, ", doubling up to ");
        print_ms(group_line_number(line, "backoff_max"), out);
    } else {
        buf_printf(out, "none");
    }
    group_line_text(line, "filter", &filter);
    buf_printf(out, "\nfilter          ");
    utf8_put_visible(out, filter.len > 0 ? buf_span(&filter) : span_str("none"));
    buf_printf(out, "\n");
    buf_release(&filter);
}

/* Prints a duration without rounding, since it is a setting. */
static void print_ms(uint64_t ms, struct buf *out)
{
    if (ms % 1000 == 0)
        buf_printf(out, "%lu s", ms / 1000);
    else
        buf_printf(out, "%lu ms", ms);
}
