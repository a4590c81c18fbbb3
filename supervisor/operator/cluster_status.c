/* Prints the nodes, the buckets, and what is wrong. */
#include "supervisor/operator/cluster_status.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/cli/table.h"
#include "common/cli/text.h"
#include "common/cli/time_text.h"
#include "supervisor/operator/archive_lines.h"
#include "supervisor/operator/parked_notes.h"
#include "supervisor/operator/status.h"

enum {
    NODE,
    NAME,
    ADDRESS,
    ZONE,
    STATE,
    SINCE,
    VERSION,
    RTT,
    BUCKETS,
    LEADS,
    LOAD,
    IN,
    OUT,
    NODE_COLUMNS
};
static const char *const node_titles[NODE_COLUMNS] = {
    "NODE", "NAME",    "ADDRESS", "ZONE",       "STATE", "FOR", "VERSION",
    "RTT",  "BUCKETS", "LEADS",   "COMMANDS/S", "IN",    "OUT"};
#define NODE_LEFT                                                                                  \
    (1u << NODE | 1u << NAME | 1u << ADDRESS | 1u << ZONE | 1u << STATE | 1u << VERSION)

enum { BUCKET, LEADER, TERM, COMMIT, REPLICAS, BUCKET_COLUMNS };
static const char *const bucket_titles[BUCKET_COLUMNS] = {"BUCKET", "LEADER", "TERM", "COMMIT",
                                                          "REPLICAS"};
#define BUCKET_LEFT (1u << REPLICAS)

/* A clock that is further off is mentioned. */
#define CLOCK_SKEW_MS_MAX 1000

/* The least needed first. */
static const uint8_t node_spare[] = {IN, OUT, VERSION, RTT, LOAD, NAME, SINCE, BUCKETS, ZONE};
static const uint8_t bucket_spare[] = {TERM, COMMIT};

static void print_nodes(const json_t *nodes, unsigned columns, struct buf *out);
static void fill_node(const json_t *node, char row[NODE_COLUMNS][TABLE_CELL_LEN]);
static void print_buckets(const json_t *buckets, unsigned columns, struct buf *out);
static void fill_bucket(const json_t *bucket, char row[BUCKET_COLUMNS][TABLE_CELL_LEN]);
static size_t add_replica(const json_t *replica, const char *gap, char *cell, size_t len);
static void print_spare(const json_t *status, unsigned columns, struct buf *out);
static void print_erasures(const json_t *buckets, unsigned columns, struct buf *out);
static void print_clocks(const json_t *nodes, unsigned columns, struct buf *out);
static void print_notes(const json_t *notes, unsigned columns, struct buf *out);
static void print_problems(const json_t *problems, unsigned columns, struct buf *out);

static const char *text_of(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL && text[0] != '\0' ? text : "-";
}

static long long number_of(const json_t *object, const char *name)
{
    return json_integer_value(json_object_get(object, name));
}

static bool is_true(const json_t *object, const char *name)
{
    return json_is_true(json_object_get(object, name));
}

void cluster_status_print(const json_t *status, unsigned columns, struct buf *out)
{
    text_print(out, columns, "cluster %s as node %lld of %lld sees it: %s",
               text_of(status, "cluster"), number_of(status, "node"),
               number_of(status, "node_count"), text_of(status, "state"));
    buf_printf(out, "\n");
    print_nodes(json_object_get(status, "nodes"), columns, out);
    buf_printf(out, "\n");
    print_buckets(json_object_get(status, "buckets"), columns, out);
    buf_printf(out, "\n");
    cluster_status_print_moving(status, out);
    print_spare(status, columns, out);
    print_erasures(json_object_get(status, "buckets"), columns, out);
    const json_t *processes = json_object_get(status, "processes");
    for (size_t i = 0; i < json_array_size(processes); i++)
        status_print_groups(json_array_get(processes, i), columns, out);
    parked_notes_print(status, columns, out);
    archive_lines_print(status, columns, out);
    print_clocks(json_object_get(status, "nodes"), columns, out);
    print_notes(json_object_get(status, "notes"), columns, out);
    print_problems(json_object_get(status, "problems"), columns, out);
}

static void print_nodes(const json_t *nodes, unsigned columns, struct buf *out)
{
    struct table table;
    table_init(&table, node_titles, NODE_COLUMNS, NODE_LEFT);
    table.spare = node_spare;
    table.spare_count = sizeof node_spare;
    table.hidden = 1u << ZONE;
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);
        if (json_string_length(json_object_get(node, "zone")) > 0)
            table.hidden = 0;
        fill_node(node, table_row(&table));
    }
    table_print(&table, columns, out);
    table_release(&table);
}

static void fill_node(const json_t *node, char row[NODE_COLUMNS][TABLE_CELL_LEN])
{
    bool alive = is_true(node, "alive");
    bool heard = number_of(node, "boot") != 0 || is_true(node, "listed");
    bool refused = strcmp(text_of(node, "refusal"), "-") != 0;
    snprintf(row[NODE], TABLE_CELL_LEN, "%lld%s", number_of(node, "node"),
             is_true(node, "self") ? " (here)" : "");
    snprintf(row[NAME], TABLE_CELL_LEN, "%s", text_of(node, "name"));
    snprintf(row[ADDRESS], TABLE_CELL_LEN, "%s%s", text_of(node, "address"),
             strcmp(text_of(node, "found"), "mdns") == 0 ? " (mdns)" : "");
    snprintf(row[ZONE], TABLE_CELL_LEN, "%s%s", text_of(node, "zone"),
             is_true(node, "preferred") ? " (preferred)" : "");
    snprintf(row[STATE], TABLE_CELL_LEN, "%s%s",
             alive     ? text_of(node, "health")
             : refused ? "refused"
             : heard   ? "unreachable"
                       : "never seen",
             is_true(node, "removed") ? ", removed" : "");
    table_duration(row[SINCE], number_of(node, "since_ms"));
    snprintf(row[VERSION], TABLE_CELL_LEN, "%s", text_of(node, "version"));
    if (number_of(node, "rtt_us") != 0)
        snprintf(row[RTT], TABLE_CELL_LEN, "%.2f ms", (double)number_of(node, "rtt_us") / 1000);
    snprintf(row[BUCKETS], TABLE_CELL_LEN, "%lld", number_of(node, "buckets"));
    snprintf(row[LEADS], TABLE_CELL_LEN, "%lld", number_of(node, "leads"));
    if (alive)
        snprintf(row[LOAD], TABLE_CELL_LEN, "%lld", number_of(node, "load"));
    table_bytes(row[IN], number_of(node, "bytes_in"));
    table_bytes(row[OUT], number_of(node, "bytes_out"));
}

static void print_buckets(const json_t *buckets, unsigned columns, struct buf *out)
{
    struct table table;
    table_init(&table, bucket_titles, BUCKET_COLUMNS, BUCKET_LEFT);
    table.spare = bucket_spare;
    table.spare_count = sizeof bucket_spare;
    for (size_t i = 0; i < json_array_size(buckets); i++)
        fill_bucket(json_array_get(buckets, i), table_row(&table));
    table_print(&table, columns, out);
    table_release(&table);
}

/* Replicas stand in the order in which the bucket's leadership is wished at them. */
static void fill_bucket(const json_t *bucket, char row[BUCKET_COLUMNS][TABLE_CELL_LEN])
{
    const json_t *leader = json_object_get(bucket, "leader");
    const json_t *replicas = json_object_get(bucket, "replicas");
    snprintf(row[BUCKET], TABLE_CELL_LEN, "%lld", number_of(bucket, "bucket"));
    if (json_is_integer(leader))
        snprintf(row[LEADER], TABLE_CELL_LEN, "%lld", (long long)json_integer_value(leader));
    snprintf(row[TERM], TABLE_CELL_LEN, "%lld", number_of(bucket, "term"));
    size_t len = 0;
    for (size_t i = 0; i < json_array_size(replicas); i++) {
        const json_t *replica = json_array_get(replicas, i);
        const json_t *commit = json_object_get(replica, "commit_idx");
        bool leads =
            json_is_integer(leader) && json_integer_value(leader) == number_of(replica, "node");
        if (leads && json_is_integer(commit))
            snprintf(row[COMMIT], TABLE_CELL_LEN, "%lld", (long long)json_integer_value(commit));
        len += add_replica(replica, i > 0 ? ", " : "", row[REPLICAS] + len, TABLE_CELL_LEN - len);
    }
}

/* "2", "2 (starting)", "2 (15 behind)", "2 (new, 62 %)". */
static size_t add_replica(const json_t *replica, const char *gap, char *cell, size_t len)
{
    char what[48] = "";
    const char *change = text_of(replica, "change");
    bool well = !is_true(replica, "damaged") && !is_true(replica, "disk_full") &&
                (is_true(replica, "alive") || strcmp(text_of(replica, "state"), "unknown") == 0);
    if (well && strcmp(change, "comes") == 0)
        snprintf(what, sizeof what, " (new, %lld %%)", number_of(replica, "percent"));
    else if (well && strcmp(change, "-") != 0)
        snprintf(what, sizeof what, strcmp(change, "goes") == 0 ? " (leaving)" : " (no vote)");
    else if (!is_true(replica, "alive"))
        snprintf(what, sizeof what, " (%.40s)",
                 strcmp(text_of(replica, "state"), "up") == 0 ? "unreachable"
                                                              : text_of(replica, "state"));
    else if (is_true(replica, "damaged"))
        snprintf(what, sizeof what, " (corrupt)");
    else if (is_true(replica, "disk_full"))
        snprintf(what, sizeof what, " (disk full)");
    else if (number_of(replica, "lag") > 0)
        snprintf(what, sizeof what, " (%lld behind)", number_of(replica, "lag"));
    else if (!is_true(replica, "ready"))
        snprintf(what, sizeof what, " (not ready)");
    int written = snprintf(cell, len, "%s%lld%s", gap, number_of(replica, "node"), what);
    return written < (int)len ? (size_t)written : len - 1;
}

void cluster_status_print_moving(const json_t *status, struct buf *out)
{
    const json_t *moving = json_object_get(status, "moving");
    char done[TABLE_CELL_LEN], all[TABLE_CELL_LEN], left[TABLE_CELL_LEN];
    if (moving == NULL)
        return;
    long long copies = number_of(moving, "copies");
    table_bytes(done, number_of(moving, "bytes_done"));
    table_bytes(all, number_of(moving, "bytes"));
    table_duration(left, number_of(moving, "left_ms"));
    buf_printf(out, "moving: %lld %s, %s of %s done", copies, copies == 1 ? "replica" : "replicas",
               done, all);
    if (number_of(moving, "left_ms") > 0)
        buf_printf(out, ", about %s left", left);
    buf_printf(out, "\n");
}

/* All buckets are alike in this. */
static void print_spare(const json_t *status, unsigned columns, struct buf *out)
{
    const json_t *bucket = json_array_get(json_object_get(status, "buckets"), 0);
    const json_t *replicas = json_object_get(bucket, "replicas");
    for (size_t i = 0; i < json_array_size(replicas); i++) {
        const json_t *replica = json_array_get(replicas, i);
        if (strcmp(text_of(replica, "change"), "spare") == 0)
            text_print(out, columns,
                       "node %lld has the events, but no vote: with a third node, any one may fail",
                       number_of(replica, "node"));
    }
}

static void print_erasures(const json_t *buckets, unsigned columns, struct buf *out)
{
    long long oldest_ms = 0, node = 0, count = 0;
    char since[TIME_TEXT_LEN];
    for (size_t i = 0; i < json_array_size(buckets); i++) {
        const json_t *replicas = json_object_get(json_array_get(buckets, i), "replicas");
        bool waits = false;
        for (size_t k = 0; k < json_array_size(replicas); k++) {
            long long ms = number_of(json_array_get(replicas, k), "erasing_since_ms");
            waits |= ms != 0;
            if (ms != 0 && (oldest_ms == 0 || ms < oldest_ms)) {
                oldest_ms = ms;
                node = number_of(json_array_get(replicas, k), "node");
            }
        }
        count += waits;
    }
    if (count > 0)
        text_print(out, columns, "erasures pending in %lld bucket%s, on node %lld since %s", count,
                   count == 1 ? "" : "s", node, time_text_print_zoned((uint64_t)oldest_ms, since));
}

/* No problem yet: positions follow the majority of the clocks. */
static void print_clocks(const json_t *nodes, unsigned columns, struct buf *out)
{
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);
        long long skew_ms = number_of(node, "clock_skew_ms");
        char skew[TABLE_CELL_LEN];
        if (!is_true(node, "alive") || llabs(skew_ms) <= CLOCK_SKEW_MS_MAX)
            continue;
        table_duration(skew, llabs(skew_ms));
        text_print(out, columns,
                   "note: the clock of node %lld is %s %s the cluster's time: check NTP there",
                   number_of(node, "node"), skew, skew_ms > 0 ? "ahead of" : "behind");
    }
}

static void print_notes(const json_t *notes, unsigned columns, struct buf *out)
{
    for (size_t i = 0; i < json_array_size(notes); i++)
        text_print(out, columns, "note: %s", json_string_value(json_array_get(notes, i)));
}

static void print_problems(const json_t *problems, unsigned columns, struct buf *out)
{
    for (size_t i = 0; i < json_array_size(problems); i++)
        text_print(out, columns, "! %s", json_string_value(json_array_get(problems, i)));
    if (json_array_size(problems) == 0)
        buf_printf(out, "nothing is wrong\n");
}
