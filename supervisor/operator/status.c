/* Prints the node's processes, one in a row. */
#include "supervisor/operator/status.h"

#include <stdio.h>
#include <string.h>

#include "common/cli/table.h"
#include "common/cli/text.h"
#include "common/cli/time_text.h"
#include "proto/age_delay.h"
#include "proto/merge_lag.h"
#include "supervisor/operator/archive_lines.h"
#include "supervisor/operator/parked_notes.h"

/* A schedule or a trim that has waited so long for its key is mentioned. */
#define LOCK_WAIT_MS_MAX 5000

enum {
    NAME,
    PID,
    STATE,
    UPTIME,
    RESTARTS,
    EVENTS,
    APPENDS,
    READS,
    COMMIT,
    FSYNC,
    MEMORY,
    ROLE,
    TERM,
    LEADER,
    LAG,
    LINK,
    COLUMNS
};

static const char *const titles[COLUMNS] = {
    "PROCESS", "PID",   "STATE",  "UPTIME", "RESTARTS", "EVENTS", "APPENDS/S", "READS/S",
    "COMMIT",  "FSYNC", "MEMORY", "ROLE",   "TERM",     "LEADER", "LAG",       "LINK"};
#define LEFT       (1u << NAME | 1u << STATE | 1u << ROLE | 1u << LINK)
#define REPLICATED (1u << ROLE | 1u << TERM | 1u << LEADER | 1u << LAG)
#define MEASURED   (1u << COMMIT | 1u << FSYNC) /* `top` knows it */

/* The least needed first. */
static const uint8_t spare[] = {TERM, LINK, RESTARTS, PID, LEADER, UPTIME, FSYNC, READS, ROLE};

static void fill_row(const json_t *process, char row[COLUMNS][TABLE_CELL_LEN]);
static void print_readers(const json_t *status, unsigned columns, struct buf *out);
static void print_set_aside(const json_t *process, unsigned columns, struct buf *out);
static void print_erasures(const json_t *process, unsigned columns, struct buf *out);
static void print_age_delay(const json_t *process, unsigned columns, struct buf *out);
static void print_merges(const json_t *process, unsigned columns, struct buf *out);

static const char *text_of(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : "-";
}

void status_print(const json_t *status, unsigned columns, struct buf *out)
{
    text_print(out, columns, "sierradb %s, node %lld: %s, %s, data in %s",
               text_of(status, "version"),
               (long long)json_integer_value(json_object_get(status, "node")),
               text_of(status, "state"), text_of(status, "client_address"), text_of(status, "dir"));
    const json_t *processes = json_object_get(status, "processes");
    struct table table;
    table_init(&table, titles, COLUMNS, LEFT);
    table.spare = spare;
    table.spare_count = sizeof spare;
    table.hidden = REPLICATED | MEASURED; /* of a node alone it says nothing */
    for (size_t i = 0; i < json_array_size(processes); i++) {
        const json_t *process = json_array_get(processes, i);
        fill_row(process, table_row(&table));
        if (json_object_get(process, "role") != NULL)
            table.hidden &= ~REPLICATED;
        if (json_object_get(process, "fsync_p99_us") != NULL)
            table.hidden &= ~MEASURED;
    }
    table_print(&table, columns, out);
    table_release(&table);
    const json_t *waits_for = json_object_get(status, "waits_for");
    for (size_t i = 0; i < json_array_size(waits_for); i++)
        text_print(out, columns, "! not ready: %s",
                   json_string_value(json_array_get(waits_for, i)));
    const json_t *problems = json_object_get(status, "problems");
    for (size_t i = 0; i < json_array_size(problems); i++)
        text_print(out, columns, "! %s", json_string_value(json_array_get(problems, i)));
    for (size_t i = 0; i < json_array_size(processes); i++)
        print_set_aside(json_array_get(processes, i), columns, out);
    for (size_t i = 0; i < json_array_size(processes); i++)
        print_erasures(json_array_get(processes, i), columns, out);
    for (size_t i = 0; i < json_array_size(processes); i++)
        print_age_delay(json_array_get(processes, i), columns, out);
    for (size_t i = 0; i < json_array_size(processes); i++)
        print_merges(json_array_get(processes, i), columns, out);
    for (size_t i = 0; i < json_array_size(processes); i++)
        status_print_groups(json_array_get(processes, i), columns, out);
    print_readers(status, columns, out);
    const json_t *notes = json_object_get(status, "notes");
    for (size_t i = 0; i < json_array_size(notes); i++)
        text_print(out, columns, "note: %s", json_string_value(json_array_get(notes, i)));
    parked_notes_print(status, columns, out);
    archive_lines_print(status, columns, out);
}

static void print_readers(const json_t *status, unsigned columns, struct buf *out)
{
    const json_t *readers = json_object_get(status, "readers");
    for (size_t i = 0; i < json_array_size(readers); i++) {
        const json_t *reader = json_array_get(readers, i);
        text_print(out, columns, "reader %s: checkpoint %s, lag %.1f s, last seen %.1f s ago",
                   text_of(reader, "name"), text_of(reader, "checkpoint"),
                   json_number_value(json_object_get(reader, "lag_ms")) / 1000,
                   json_number_value(json_object_get(reader, "idle_ms")) / 1000);
    }
}

static void print_set_aside(const json_t *process, unsigned columns, struct buf *out)
{
    const json_t *aside = json_object_get(process, "set_aside");
    json_int_t count = json_integer_value(json_object_get(aside, "count"));
    char bytes[TABLE_CELL_LEN];
    if (aside == NULL)
        return;
    table_bytes(bytes, json_integer_value(json_object_get(aside, "bytes")));
    text_print(out, columns,
               "! %s has quarantined %lld corrupt log%s (%s): remove damaged-* in %s after "
               "inspecting %s",
               text_of(process, "name"), (long long)count, count == 1 ? "" : "s", bytes,
               text_of(aside, "dir"), count == 1 ? "it" : "them");
}

static void print_erasures(const json_t *process, unsigned columns, struct buf *out)
{
    const json_t *stats = json_object_get(process, "stats");
    json_int_t count = json_integer_value(json_object_get(stats, "erasures_waiting"));
    json_int_t since_ms = json_integer_value(json_object_get(stats, "erasing_since_ms"));
    bool late = json_integer_value(json_object_get(stats, "erasing_late")) != 0;
    char since[TIME_TEXT_LEN];
    if (count > 0)
        text_print(out, columns, "%s%s: %lld %s since %s%s", late ? "! " : "",
                   text_of(process, "name"), (long long)count,
                   count == 1 ? "erasure pending" : "erasures pending",
                   time_text_print_zoned((uint64_t)since_ms, since),
                   late ? ", longer than deletion.within_ms" : "");
    if (json_integer_value(json_object_get(stats, "erasing_lacks_room")) != 0)
        text_print(out, columns,
                   "! %s can't remove what was deleted: free enough disk space for one segment",
                   text_of(process, "name"));
}

/* A bucket has the delay only while it leads. netd has that of the leaders on other nodes. */
static void print_age_delay(const json_t *process, unsigned columns, struct buf *out)
{
    const json_t *stats = json_object_get(process, "stats");
    const json_t *others = json_object_get(stats, "others_age_delay_s");
    const json_int_t delay_s =
        json_integer_value(others != NULL ? others : json_object_get(stats, "age_delay_s"));
    if (delay_s <= 0)
        return;
    struct buf text = {0};
    age_delay_print((uint64_t)delay_s, &text);
    text_print(out, columns, "note: %s: %.*s",
               others != NULL ? "in buckets that other nodes lead" : text_of(process, "name"),
               (int)text.len, (const char *)text.ptr);
    buf_release(&text);
}

static void print_merges(const json_t *process, unsigned columns, struct buf *out)
{
    const json_t *stats = json_object_get(process, "stats");
    json_int_t segments = json_integer_value(json_object_get(stats, "merging_segments"));
    json_int_t uncovered = json_integer_value(json_object_get(stats, "uncovered_segments"));
    const bool lacks_room = json_integer_value(json_object_get(stats, "merging_lacks_room")) != 0;
    const char *note = merge_lag_text(
        lacks_room ? MERGE_LAG_ROOM
                   : (uint64_t)json_integer_value(json_object_get(stats, "merge_lag")));
    if (note != NULL)
        text_print(out, columns, "note: %s: %s", text_of(process, "name"), note);
    if (!lacks_room && segments > 0)
        text_print(out, columns,
                   "%s: merging a sorted run of %lld segments, %lld %% done; %lld not yet in a run",
                   text_of(process, "name"), (long long)segments,
                   (long long)json_integer_value(json_object_get(stats, "merging_percent")),
                   (long long)uncovered);
}

void status_print_groups(const json_t *process, unsigned columns, struct buf *out)
{
    const json_t *stats = json_object_get(process, "stats");
    json_int_t count = json_integer_value(json_object_get(stats, "groups_full"));
    if (strcmp(text_of(process, "kind"), "staged") == 0)
        return; /* its parent serves these groups and keys */
    if (count > 0)
        text_print(out, columns,
                   "note: %s: %lld consumer %s no new events, because too many are pending; see "
                   "INFO groups",
                   text_of(process, "name"), (long long)count,
                   count == 1 ? "group delivers" : "groups deliver");
    const json_int_t wait_ms = json_integer_value(json_object_get(stats, "lock_wait_ms"));
    if (wait_ms >= LOCK_WAIT_MS_MAX)
        text_print(out, columns,
                   "note: %s: %s has waited %lld s for a locked key; see sierradb transactions",
                   text_of(process, "name"), text_of(stats, "lock_wait"),
                   (long long)wait_ms / 1000);
}

static void fill_ms(const json_t *us, char cell[TABLE_CELL_LEN])
{
    if (json_integer_value(us) > 0)
        snprintf(cell, TABLE_CELL_LEN, "%g ms", (double)json_integer_value(us) / 1000);
}

static void fill_row(const json_t *process, char row[COLUMNS][TABLE_CELL_LEN])
{
    static const char *const texts[COLUMNS] = {
        [NAME] = "name", [STATE] = "state", [ROLE] = "role", [LINK] = "link"};
    static const char *const numbers[COLUMNS] = {
        [PID] = "pid",   [RESTARTS] = "restarts", [EVENTS] = "events",
        [TERM] = "term", [LEADER] = "leader",     [LAG] = "lag"};
    for (int c = 0; c < COLUMNS; c++) {
        const json_t *number = numbers[c] != NULL ? json_object_get(process, numbers[c]) : NULL;
        if (texts[c] != NULL)
            snprintf(row[c], TABLE_CELL_LEN, "%s", text_of(process, texts[c]));
        else if (json_is_integer(number))
            snprintf(row[c], TABLE_CELL_LEN, "%lld", (long long)json_integer_value(number));
    }
    if (json_is_true(json_object_get(process, "disk_full")))
        snprintf(row[STATE], TABLE_CELL_LEN, "%s, disk full", text_of(process, "state"));
    const json_t *uptime = json_object_get(process, "uptime_ms");
    if (uptime != NULL)
        table_duration(row[UPTIME], json_integer_value(uptime));
    const json_t *appends = json_object_get(process, "appends_per_s");
    const json_t *reads = json_object_get(process, "reads_per_s");
    if (appends != NULL)
        snprintf(row[APPENDS], TABLE_CELL_LEN, "%.0f", json_real_value(appends));
    if (reads != NULL)
        snprintf(row[READS], TABLE_CELL_LEN, "%.0f", json_real_value(reads));
    fill_ms(json_object_get(process, "commit_p99_us"), row[COMMIT]);
    fill_ms(json_object_get(process, "fsync_p99_us"), row[FSYNC]);
    const json_t *rss = json_object_get(process, "rss_bytes");
    if (rss != NULL)
        table_bytes(row[MEMORY], json_integer_value(rss));
}
