/* Reads `$deletions` of all partitions, then asks how far the copies are, and prints the oldest
 * deletion first. */
#include "supervisor/operator/deletions.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/stream_name.h"
#include "proto/deletion.h"
#include "supervisor/operator/control_client.h"
#include "supervisor/operator/deletion_row.h"
#include "supervisor/operator/encoding.h"
#include "supervisor/operator/scan_reply.h"
#include "supervisor/operator/search.h"

/* What is asked of each event, in this order. */
enum { VERSION, TIMESTAMP, PAYLOAD, METADATA, FIELDS };
/* The columns between the time and the command. */
enum { USER, ADDRESS, ON_DISK, CELLS };

static bool read_partition(struct search *search, uint32_t partition, json_t *rows);
static void ask_page(uint32_t partition, uint64_t from, struct buf *command);
static bool judge(const struct config *config, json_t *rows);
static void print_all(struct search *search, const json_t *rows);
static int by_time(const void *a, const void *b);
static void print_json(const json_t *row, struct buf *out);
static void print_text(const json_t *row, const int widths[CELLS], struct buf *out);
static void print_cell(const json_t *row, unsigned cell, struct buf *out);

int deletions_run(const struct options *options)
{
    struct search search;
    int status = search_open(&search, options);
    if (status != EXIT_SUCCESS)
        return status;
    json_t *rows = json_array();
    bool done = true;
    for (uint32_t i = 0; done && i < search.connection.partition_count; i++)
        done = read_partition(&search, i, rows);
    done = done && judge(&search.connection.config, rows);
    if (done && json_array_size(rows) > 0)
        print_all(&search, rows);
    else if (done && !search.json)
        fprintf(stderr, options_get(options, "stream") != NULL
                            ? "Nothing was deleted in such a stream.\n"
                            : "Nothing was deleted.\n");
    json_decref(rows);
    search_close(&search);
    return done ? EXIT_SUCCESS : EXIT_FAILURE;
}

static bool read_partition(struct search *search, uint32_t partition, json_t *rows)
{
    const char *pattern = options_get(search->connection.options, "stream");
    struct scan_reply scan = {.more = true};
    struct buf command = {0};
    struct buf why = {0};
    bool ok = true;
    for (uint64_t from = 0; ok && scan.more;) {
        struct span reply;
        struct span values[FIELDS];
        ask_page(partition, from, &command);
        ok = search_ask(search, buf_span(&command), &reply) &&
             scan_reply_begin(reply, &scan, &why) == ERR_OK;
        while (ok && scan.count > 0) {
            ok = scan_reply_next(&scan, values, FIELDS, &why) == ERR_OK;
            if (!ok)
                break;
            const struct deletion_event event = {.partition = partition,
                                                 .version = resp_text_number(values[VERSION]),
                                                 .timestamp_ms =
                                                     resp_text_number(values[TIMESTAMP]),
                                                 .payload = values[PAYLOAD],
                                                 .metadata = values[METADATA]};
            from = event.version + 1;
            ok = deletion_rows_add(rows, &event, pattern);
            if (!ok)
                buf_printf(&why, "%lu-1 of $deletions-%u can't be read", event.version, partition);
        }
    }
    if (why.len > 0)
        fprintf(stderr, "sierradb: %.*s\n", (int)why.len, (const char *)why.ptr);
    buf_release(&command);
    buf_release(&why);
    return ok;
}

static void ask_page(uint32_t partition, uint64_t from, struct buf *command)
{
    static const char *const words[] = {
        "+", "COUNT", "1000", "FIELDS", "4", "stream_version", "timestamp", "payload", "metadata"};
    const size_t word_count = sizeof words / sizeof *words;
    const struct uuid key = deletions_key(partition);
    struct buf stream = {0};
    char digits[24];
    snprintf(digits, sizeof digits, "%lu", from);
    stream_name_print(&stream, &key, span_str(DELETIONS_STREAM));
    command->len = 0;
    resp_command_head(command, 3 + word_count);
    resp_command_add(command, span_str("ESCAN"));
    resp_command_add(command, buf_span(&stream));
    resp_command_add(command, span_str(digits));
    for (size_t i = 0; i < word_count; i++)
        resp_command_add(command, span_str(words[i]));
    buf_release(&stream);
}

/* The node knows how many buckets there are: its command line may have said so. */
static bool judge(const struct config *config, json_t *rows)
{
    struct control_client *control;
    struct msg answer;
    if (control_client_open(config, &control) != ERR_OK)
        return false;
    const bool ok = control_client_ask(control, &(struct msg){.tag = TAG_cluster_req}, &answer);
    struct span replicas = ok ? answer.u.cluster_reply.replicas : (struct span){0};
    struct rec_report_replica replica;
    uint64_t bucket_count = 1;
    while (rec_next_report_replica(&replicas, &replica) == ERR_OK)
        bucket_count = max_u64(bucket_count, replica.bucket + 1);
    for (size_t i = 0; ok && i < json_array_size(rows); i++)
        deletion_row_judge(json_array_get(rows, i), &answer.u.cluster_reply, bucket_count);
    control_client_close(control);
    return ok;
}

/* Where a row stands among those that were read. */
struct place {
    json_int_t timestamp_ms;
    size_t index;
};

static void print_all(struct search *search, const json_t *rows)
{
    static const char *const titles[CELLS] = {"USER", "ADDRESS", "ON DISK"};
    const size_t count = json_array_size(rows);
    struct place *places = calloc(count, sizeof *places);
    ASSERT(places != NULL);
    struct buf text = {0};
    int widths[CELLS];
    for (size_t i = 0; i < count; i++) {
        const json_t *time = json_object_get(json_array_get(rows, i), "timestamp");
        places[i] = (struct place){.timestamp_ms = json_integer_value(time), .index = i};
    }
    qsort(places, count, sizeof *places, by_time);
    for (unsigned cell = 0; cell < CELLS; cell++) {
        widths[cell] = (int)strlen(titles[cell]);
        for (size_t i = 0; i < count; i++) {
            text.len = 0;
            print_cell(json_array_get(rows, i), cell, &text);
            widths[cell] = (int)max_u64((uint64_t)widths[cell], text.len);
        }
    }
    if (!search->json)
        buf_printf(&search->out, "%-19s  %-*s  %-*s  %-*s  COMMAND\n", "TIME", widths[USER],
                   titles[USER], widths[ADDRESS], titles[ADDRESS], widths[ON_DISK],
                   titles[ON_DISK]);
    for (size_t i = 0; i < count; i++) {
        if (search->json)
            print_json(json_array_get(rows, places[i].index), &search->out);
        else
            print_text(json_array_get(rows, places[i].index), widths, &search->out);
    }
    buf_release(&text);
    free(places);
}

static int by_time(const void *a, const void *b)
{
    const struct place *left = a;
    const struct place *right = b;
    if (left->timestamp_ms != right->timestamp_ms)
        return left->timestamp_ms < right->timestamp_ms ? -1 : 1;
    return (left->index > right->index) - (left->index < right->index);
}

/* In ASCII, so that no terminal takes a name for an order. */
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
    deletion_row_print_command(row, out);
    buf_printf(out, "\n");
}

/* What a rule has trimmed has no user and no address. */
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
