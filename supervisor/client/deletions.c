/* `sierradb deletions` first asks the node how far each replica has erased, and then prints the
 * events of all `$deletions` streams in batches, oldest first. Each row ends with a command that
 * repeats the deletion after a restore, bounded so that it spares later events. The exit status is
 * a failure if any record is missing. */
#include "supervisor/client/deletions.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/utf8.h"
#include "supervisor/client/deletion_log.h"
#include "supervisor/operator/control_client.h"
#include "supervisor/operator/repeat.h"

/* Rows that are printed together, and the bytes of the events that they are made of. Later ones may
 * widen the columns. */
#define HELD_ROWS_MAX  1000U
#define HELD_BYTES_MAX (1U << 20)

/* The columns between the time and the command. */
enum { USER, ADDRESS, ON_DISK, CELLS };

struct table {
    struct search *search;
    struct buf nodes, replicas; /* copied from the node's cluster_reply */
    uint64_t bucket_count;
    json_t *rows;          /* not printed yet */
    json_t *archive_waits; /* the reasons of all rows, as keys */
    int widths[CELLS];
};

static bool ask_replicas(struct table *table);
static bool list(struct table *table, const char *pattern);
static void print_held(struct table *table);
static void bound_repeats(struct table *table);
static bool is_del(const json_t *row);
static void bound_repeat(json_t *row);
static void print_json(const json_t *row, struct buf *out);
static void print_text(const json_t *row, const int widths[CELLS], struct buf *out);
static void print_cell(const json_t *row, unsigned cell, struct buf *out);

static struct span text_of(const json_t *row, const char *name)
{
    const char *text = json_string_value(json_object_get(row, name));
    return span_str(text != NULL ? text : "");
}

int deletions_run(const struct options *options)
{
    struct search search;
    const char *pattern = options_get(options, "stream");
    if (pattern != NULL && pattern[0] != '{' && !search_check_pattern(pattern))
        return 2;
    int status = search_open(&search, options);
    if (status != EXIT_SUCCESS)
        return status;
    struct table table = {.search = &search, .rows = json_array(), .archive_waits = json_object()};
    const bool done = ask_replicas(&table) && list(&table, pattern);
    if (done && search.rows == 0 && !search.json)
        fprintf(stderr, pattern != NULL ? "Nothing was deleted in such a stream.\n"
                                        : "Nothing was deleted.\n");
    const char *reason;
    json_t *unused;
    json_object_foreach(table.archive_waits, reason, unused)
        fprintf(stderr, "The archive: %s.\n", reason);
    json_decref(table.archive_waits);
    json_decref(table.rows);
    buf_release(&table.nodes);
    buf_release(&table.replicas);
    search_close(&search);
    return done ? EXIT_SUCCESS : EXIT_FAILURE;
}

/* Fetches the cluster's report. The number of buckets is taken from it too, because the node's
 * command line may have set that. */
static bool ask_replicas(struct table *table)
{
    struct connection *connection = &table->search->connection;
    struct control_client *control = NULL;
    struct msg answer;
    struct span refusal;
    const bool is_remote = options_get(connection->options, "connect") != NULL;
    if (!is_remote && control_client_open(&connection->config, &control) != ERR_OK)
        return false;
    const bool ok = is_remote ? connection_inquire(connection, true, &answer, &refusal)
                              : control_client_try(control, &(struct msg){.tag = TAG_cluster_req},
                                                   &answer, &refusal);
    if (ok) {
        buf_append_span(&table->nodes, answer.u.cluster_reply.nodes);
        buf_append_span(&table->replicas, answer.u.cluster_reply.replicas);
    } else {
        fprintf(stderr, "sierradb: %.*s\n", (int)refusal.len, (const char *)refusal.ptr);
    }
    if (!is_remote)
        control_client_close(control);
    struct span replicas = buf_span(&table->replicas);
    struct rec_report_replica replica;
    table->bucket_count = 1;
    while (rec_next_report_replica(&replicas, &replica) == ERR_OK)
        table->bucket_count = max_u64(table->bucket_count, replica.bucket + 1);
    return ok;
}

/* Returns false if some deletions are missing, as stderr then says. */
static bool list(struct table *table, const char *pattern)
{
    struct deletion_log log;
    struct deletion_event event;
    size_t held_bytes = 0;
    deletion_log_init(&log, table->search);
    while (deletion_log_next(&log, &event)) {
        const size_t before = json_array_size(table->rows);
        if (!deletion_rows_add(table->rows, &event, pattern))
            deletion_log_tell_gap(&log, event.partition, event.version,
                                  span_str("its metadata describes no deletion"));
        held_bytes += json_array_size(table->rows) > before ? event.metadata.len : 0;
        if (json_array_size(table->rows) >= HELD_ROWS_MAX || held_bytes >= HELD_BYTES_MAX) {
            print_held(table);
            held_bytes = 0;
        }
    }
    print_held(table);
    const bool is_complete = !log.has_gaps;
    deletion_log_release(&log);
    return is_complete;
}

static void print_held(struct table *table)
{
    static const char *const titles[CELLS] = {"USER", "ADDRESS", "ON DISK"};
    const struct msg_cluster_reply cluster = {.nodes = buf_span(&table->nodes),
                                              .replicas = buf_span(&table->replicas)};
    const size_t count = json_array_size(table->rows);
    struct search *search = table->search;
    int *widths = table->widths;
    struct buf text = {0};
    bound_repeats(table);
    for (size_t i = 0; i < count; i++) {
        json_t *row = json_array_get(table->rows, i);
        deletion_row_judge(row, &cluster, table->bucket_count);
        const char *reason = json_string_value(json_object_get(row, "archive"));
        if (reason != NULL && !search->json)
            json_object_set_new(table->archive_waits, reason, json_null());
        for (unsigned cell = 0; cell < CELLS && !search->json; cell++) {
            text.len = 0;
            print_cell(row, cell, &text);
            widths[cell] =
                (int)max_u64((uint64_t)widths[cell], max_u64(text.len, strlen(titles[cell])));
        }
    }
    if (!search->json && search->rows == 0 && count > 0)
        buf_printf(&search->out, "%-19s  %-*s  %-*s  %-*s  COMMAND\n", "TIME", widths[USER],
                   titles[USER], widths[ADDRESS], titles[ADDRESS], widths[ON_DISK],
                   titles[ON_DISK]);
    for (size_t i = 0; i < count; i++) {
        if (search->json)
            print_json(json_array_get(table->rows, i), &search->out);
        else
            print_text(json_array_get(table->rows, i), widths, &search->out);
    }
    search->rows += count;
    search_flush(search);
    json_array_clear(table->rows);
    buf_release(&text);
}

/* Bounds the rows' repeated DELs by versions. Where a deleted stream has events again, a copy or a
 * restored node may have them, too, and another DEL would erase them. So a DEL stays one only if
 * its stream is known to be empty. */
static void bound_repeats(struct table *table)
{
    struct resp_client *client = &table->search->connection.client;
    struct buf commands = {0};
    size_t i;
    json_t *row;
    json_array_foreach(table->rows, i, row)
    {
        if (is_del(row))
            resp_command(&commands, (struct span[]){span_str("ESVER"), text_of(row, "stream")}, 2);
    }
    bool is_up = commands.len > 0 && resp_client_send(client, buf_span(&commands));
    buf_release(&commands);
    json_array_foreach(table->rows, i, row)
    {
        struct span reply;
        if (!is_del(row))
            continue;
        is_up = is_up && resp_client_read(client, &reply) == ERR_OK;
        /* ESVER returns a stream's last version, or RESP3's null if it has no events. */
        if (!is_up || reply.ptr[0] != '_')
            bound_repeat(row);
    }
}

static bool is_del(const json_t *row)
{
    const struct span command = text_of(row, "command");
    return (span_equal(command, span_str("DEL")) || span_equal(command, span_str("UNLINK"))) &&
           json_object_get(row, "erased_below") != NULL;
}

/* Replaces a row's DEL by an erasure of the same versions. The row has `max_len` if the DEL has
 * also ended a retention setting. */
static void bound_repeat(json_t *row)
{
    const struct span stream = text_of(row, "stream");
    const json_int_t below = json_integer_value(json_object_get(row, "erased_below"));
    struct buf text = {0};
    if (json_object_get(row, "max_len") != NULL) {
        repeat_print_begin(&text, "XCFGSET", stream);
        buf_printf(&text, " PERSIST; ");
    }
    repeat_print_erasure(&text, stream, (uint64_t)below, (struct span){0});
    json_object_set_new(row, "repeat", json_stringn((const char *)text.ptr, text.len));
    buf_release(&text);
}

/* The JSON is in ASCII, so that no name can act as a terminal's control sequence. */
static void print_json(const json_t *row, struct buf *out)
{
    char *line = json_dumps(row, JSON_COMPACT | JSON_ENSURE_ASCII);
    ASSERT(line != NULL);
    buf_printf(out, "%s\n", line);
    free(line);
}

/* The command stands last, and whole: after a restore somebody may have to repeat it. */
static void print_text(const json_t *row, const int widths[CELLS], struct buf *out)
{
    search_print_time(out, (uint64_t)json_integer_value(json_object_get(row, "timestamp")));
    buf_printf(out, "  ");
    for (unsigned cell = 0; cell < CELLS; cell++) {
        const size_t start = out->len;
        print_cell(row, cell, out);
        buf_printf(out, "%*s", widths[cell] + 2 - (int)(out->len - start), "");
    }
    buf_append_span(out, text_of(row, "repeat"));
    buf_printf(out, "\n");
}

/* A trim by a retention policy has no user and no address. */
static void print_cell(const json_t *row, unsigned cell, struct buf *out)
{
    if (cell == ON_DISK) {
        deletion_row_print_disk(row, out);
        return;
    }
    const char *text = json_string_value(json_object_get(row, cell == USER ? "user" : "address"));
    if (text == NULL)
        text = cell == USER ? "(rule)" : "-";
    utf8_put_visible(out, span_str(text));
}
