/* Builds the rows of `sierradb deletions`. An event of `$deletions` has who asked in its payload,
 * and what the bucket deleted in its metadata, both as JSON. Each of its streams becomes one row,
 * with the command that would repeat the deletion.
 *
 * An erasure is "gone" once every node and the archive have erased up to its log entry, and
 * otherwise "waits" for those that haven't. One from before a division of the buckets also waits
 * for the other buckets (proto/archive.h). A trim erases nothing, and gets no such verdict. */
#include "supervisor/client/deletion_row.h"

#include "common/assert.h"
#include "common/glob.h"
#include "common/partition_map.h"
#include "common/stream_name.h"
#include "proto/archive.h"
#include "proto/receipts.h"
#include "supervisor/operator/repeat.h"

static void add_retention(json_t *row, const json_t *done);
static void add_command(json_t *row);
static bool is_named(const json_t *stream, const char *pattern);
static const char *find_archive_wait(const struct msg_cluster_reply *cluster, uint64_t bucket,
                                     uint64_t entry);
static void print_retention(const json_t *row, struct buf *out);

static json_int_t number_of(const json_t *object, const char *name)
{
    return json_integer_value(json_object_get(object, name));
}

static struct span text_of(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return span_str(text != NULL ? text : "");
}

bool deletion_rows_add(json_t *rows, const struct deletion_event *event, const char *pattern)
{
    json_t *asked = json_loadb((const char *)event->payload.ptr, event->payload.len, 0, NULL);
    json_t *done = json_loadb((const char *)event->metadata.ptr, event->metadata.len, 0, NULL);
    const json_t *streams = json_object_get(done, "streams");
    const bool is_whole = json_is_array(streams) && number_of(done, "entry") > 0;
    for (size_t i = 0; is_whole && i < json_array_size(streams); i++) {
        json_t *stream = json_array_get(streams, i);
        if (pattern != NULL && !is_named(stream, pattern))
            continue;
        json_t *row =
            json_pack("{s:I, s:I, s:I, s:I}", "timestamp", (json_int_t)event->timestamp_ms,
                      "partition", (json_int_t)event->partition, "version",
                      (json_int_t)event->version, "entry", number_of(done, "entry"));
        ASSERT(row != NULL);
        json_object_update_missing(row, asked);
        json_object_update_missing(row, stream);
        add_retention(row, done);
        add_command(row);
        json_array_append_new(rows, row);
    }
    json_decref(asked);
    json_decref(done);
    return is_whole;
}

/* XCFGSET's record has the new setting beside its streams. */
static void add_retention(json_t *row, const json_t *done)
{
    static const char *const names[] = {"max_len", "max_age", "acked"};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        json_t *value = json_object_get(done, names[i]);
        if (value != NULL)
            json_object_set(row, names[i], value);
    }
}

static void add_command(json_t *row)
{
    struct buf text = {0};
    deletion_row_print_command(row, &text);
    json_object_set_new(row, "repeat", json_stringn((const char *)text.ptr, text.len));
    buf_release(&text);
}

/* Whether --stream selects this stream. Its name may contain wildcard characters, and have a
 * partition key before it, so several forms are compared. */
static bool is_named(const json_t *stream, const char *pattern)
{
    const struct span text = text_of(stream, "stream");
    struct uuid key;
    struct span name;
    stream_name_parse(text, &key, &name);
    return span_equal(text, span_str(pattern)) || span_equal(name, span_str(pattern)) ||
           glob_match(span_str(pattern), name) ||
           (pattern[0] == '{' && glob_match(span_str(pattern), text));
}

void deletion_row_judge(json_t *row, const struct msg_cluster_reply *cluster, uint64_t bucket_count)
{
    if (json_object_get(row, "erased") == NULL && json_object_get(row, "erased_below") == NULL) {
        json_object_set_new(row, "on_disk", json_null());
        return;
    }
    const uint64_t bucket =
        bucket_of((uint32_t)number_of(row, "partition"), (uint32_t)bucket_count);
    const uint64_t entry = receipt_idx((uint64_t)number_of(row, "entry"));
    const bool is_inherited = entry <= inherited_idx(cluster, bucket);
    const char *archive = find_archive_wait(cluster, bucket, entry);
    uint64_t waits;
    if (archive == NULL && is_inherited && inherited_wait_for_archive(cluster, &waits))
        archive = archive_wait_text(waits);
    json_t *waits_for = json_array();
    struct span nodes = cluster->nodes;
    struct rec_report_node node;
    while (rec_next_report_node(&nodes, &node) == ERR_OK) {
        if (erased_idx_on(cluster, &node, bucket) < entry ||
            (is_inherited && inherited_wait_for_node(cluster, &node)))
            json_array_append_new(waits_for, json_pack("{s:I, s:b}", "node", (json_int_t)node.node,
                                                       "away", !node.alive));
    }
    json_object_set_new(
        row, "on_disk",
        json_string(json_array_size(waits_for) > 0 || archive != NULL ? "waits" : "gone"));
    json_object_set_new(row, "waits_for", waits_for);
    if (archive != NULL)
        json_object_set_new(row, "archive", json_string(archive));
}

/* Returns what the erasure waits for in the archive, or NULL if there is no archive, or it has
 * confirmed the erasure. */
static const char *find_archive_wait(const struct msg_cluster_reply *cluster, uint64_t bucket,
                                     uint64_t entry)
{
    const struct rec_shipped_bucket shipped = archive_erasures_of(cluster, bucket);
    return shipped.erased_idx >= entry ? NULL : archive_wait_text(shipped.waits);
}

void deletion_row_print_disk(const json_t *row, struct buf *out)
{
    const json_t *waits_for = json_object_get(row, "waits_for");
    const struct span state = text_of(row, "on_disk");
    buf_append_span(out, state.len > 0 ? state : span_str("-"));
    for (size_t i = 0; i < json_array_size(waits_for); i++) {
        const json_t *node = json_array_get(waits_for, i);
        buf_printf(out, "%s node %lld%s", i == 0 ? ":" : ",", number_of(node, "node"),
                   json_is_true(json_object_get(node, "away")) ? " is unreachable" : "");
    }
    if (json_object_get(row, "archive") != NULL)
        buf_printf(out, "%s archive", json_array_size(waits_for) == 0 ? ":" : ",");
}

void deletion_row_print_command(const json_t *row, struct buf *out)
{
    const json_t *erased = json_object_get(row, "erased");
    const struct span command = text_of(row, "command");
    const uint64_t below = (uint64_t)number_of(row, "erased_below");
    const struct span stream = text_of(row, "stream");
    struct buf versions = {0};
    for (size_t i = 0; i < json_array_size(erased); i++)
        BUF_PUSH(uint64_t, &versions, (uint64_t)json_integer_value(json_array_get(erased, i)));
    if (span_equal(command, span_str("XCFGSET"))) {
        repeat_print_begin(out, "XCFGSET", stream);
        print_retention(row, out);
    } else if (span_equal(command, span_str("DEL")) || span_equal(command, span_str("UNLINK"))) {
        repeat_print_begin(out, "DEL", stream);
    } else if (below > 0 || erased != NULL) {
        repeat_print_erasure(out, stream, below, buf_span(&versions));
    } else {
        repeat_print_begin(out, "XTRIM", stream);
        buf_printf(out, " MINID %lld", number_of(row, "first"));
    }
    buf_release(&versions);
}

static void print_retention(const json_t *row, struct buf *out)
{
    if (number_of(row, "max_len") > 0)
        buf_printf(out, " MAXLEN %lld", number_of(row, "max_len"));
    if (number_of(row, "max_age") > 0)
        buf_printf(out, " MAXAGE %lld", number_of(row, "max_age"));
    if (number_of(row, "max_len") == 0 && number_of(row, "max_age") == 0)
        buf_printf(out, " PERSIST");
    else if (json_is_true(json_object_get(row, "acked")))
        buf_printf(out, " ACKED");
}
