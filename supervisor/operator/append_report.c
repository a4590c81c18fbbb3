/* Prints the outcomes of a batch's lines, as ranges of their numbers. */
#include "supervisor/operator/append_report.h"

#include <stdio.h>

#include "common/json_line.h"

static void print_lines(const struct append_batch *batch, enum line_outcome outcome,
                        const char *what);
static json_t *ranges_of(const struct append_batch *batch, enum line_outcome outcome);
static enum line_outcome shown_outcome(const struct batch_line *line);
static unsigned sent_count(const struct append_batch *batch);
static uint64_t last_sent(const struct append_batch *batch);

void append_report_failure(const struct append_batch *batch)
{
    (void)fprintf(stderr, "sierradb: line %lu: %.*s\n", batch->error_line, (int)batch->error.len,
                  (char *)batch->error.ptr);
    uint64_t sent = last_sent(batch);
    if (sent == 0) {
        (void)fprintf(stderr, "Nothing was stored.\n");
        return;
    }
    print_lines(batch, LINE_STORED, "stored");
    print_lines(batch, LINE_REFUSED, "refused");
    print_lines(batch, LINE_UNKNOWN, "perhaps stored");
    (void)fprintf(stderr, "  not sent: everything after line %lu\n", sent);
    (void)fprintf(
        stderr,
        "Lines that have an id can be sent again: they are stored once. Of the others, send "
        "only those that aren't stored.\n");
}

void append_report_json(const struct append_batch *batch, const struct schedules *schedules,
                        struct buf *out)
{
    static const char *const names[] = {[LINE_STORED] = "stored_lines",
                                        [LINE_REFUSED] = "refused_lines",
                                        [LINE_UNKNOWN] = "perhaps_stored_lines"};
    uint64_t stored = batch->stored;
    for (unsigned i = 0; i < batch->count; i++)
        stored += batch->lines[i].outcome == LINE_STORED;
    json_t *json = json_pack("{s:I}", "stored", (json_int_t)stored);
    if (batch->error.len == 0 && schedules->waiting.count > 0)
        json_line_set_number(json, "lost_timers", schedules->waiting.count);
    if (batch->error.len == 0 && schedules->configured.count > 0)
        json_line_set_number(json, "lost_retentions", schedules->configured.count);
    if (batch->error.len > 0) {
        json_line_set_number(json, "line", batch->error_line);
        json_object_set_new(json, "error", json_line_bytes(buf_span(&batch->error)));
        for (enum line_outcome outcome = LINE_STORED; outcome <= LINE_UNKNOWN; outcome++)
            json_object_set_new(json, names[outcome], ranges_of(batch, outcome));
        json_line_set_number(json, "last_sent_line", last_sent(batch));
    }
    json_line_append(out, json);
}

/* "  stored: lines 1 to 4, 6". */
static void print_lines(const struct append_batch *batch, enum line_outcome outcome,
                        const char *what)
{
    json_t *ranges = ranges_of(batch, outcome);
    const size_t count = json_array_size(ranges);
    for (size_t i = 0; i < count; i++) {
        const json_t *range = json_array_get(ranges, i);
        const json_int_t first = json_integer_value(json_array_get(range, 0));
        const json_int_t last = json_integer_value(json_array_get(range, 1));
        if (i == 0)
            (void)fprintf(stderr, "  %s: line%s", what, count > 1 || first < last ? "s" : "");
        (void)fprintf(stderr, first < last ? " %lld to %lld" : " %lld", first, last);
        (void)fputs(i + 1 < count ? "," : "\n", stderr);
    }
    if (count == 0 && outcome == LINE_STORED)
        (void)fprintf(stderr, "  stored: nothing\n");
    json_decref(ranges);
}

/* Returns ranges such as [[1,4],[6,6]]. What came before the last batch is stored. */
static json_t *ranges_of(const struct append_batch *batch, enum line_outcome outcome)
{
    json_t *ranges = json_array();
    uint64_t first = outcome == LINE_STORED && batch->stored_to > 0;
    uint64_t last = batch->stored_to;
    const unsigned count = sent_count(batch);
    for (unsigned i = 0; i <= count; i++) {
        const struct batch_line *line = i < count ? &batch->lines[i] : NULL;
        if (line != NULL && shown_outcome(line) != outcome)
            continue;
        if (line != NULL && first > 0 && line->number == last + 1) {
            last++;
            continue;
        }
        if (first > 0)
            json_array_append_new(ranges, json_pack("[I, I]", (json_int_t)first, (json_int_t)last));
        first = last = line != NULL ? line->number : 0;
    }
    return ranges;
}

/* A line that the node has skipped counts as refused, so every line up to the last one sent has one
 * of three outcomes. */
static enum line_outcome shown_outcome(const struct batch_line *line)
{
    if (line->outcome != LINE_PENDING)
        return line->outcome;
    return line->may_be_stored ? LINE_UNKNOWN : LINE_REFUSED;
}

/* Skipped lines at the batch's end count as not sent. */
static unsigned sent_count(const struct append_batch *batch)
{
    unsigned count = batch->count;
    while (count > 0 && batch->lines[count - 1].outcome == LINE_PENDING &&
           !batch->lines[count - 1].may_be_stored)
        count--;
    return count;
}

static uint64_t last_sent(const struct append_batch *batch)
{
    const unsigned count = sent_count(batch);
    return count > 0 ? batch->lines[count - 1].number : batch->stored_to;
}
