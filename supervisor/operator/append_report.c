/* Prints the outcomes of a batch's lines, as ranges of their numbers. */
#include "supervisor/operator/append_report.h"

#include <stdio.h>

#include "supervisor/operator/json_text.h"

static void print_lines(const struct append_batch *batch, enum line_outcome outcome,
                        const char *what);
static void list_lines(const struct append_batch *batch, enum line_outcome outcome, bool json,
                       struct buf *lines);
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
    buf_printf(out, "{\"stored\":%lu", stored);
    if (batch->error.len == 0 && schedules->waiting.count > 0)
        buf_printf(out, ",\"lost_timers\":%zu", schedules->waiting.count);
    if (batch->error.len == 0 && schedules->configured.count > 0)
        buf_printf(out, ",\"lost_retentions\":%zu", schedules->configured.count);
    if (batch->error.len > 0) {
        buf_printf(out, ",\"line\":%lu,\"error\":", batch->error_line);
        json_text_quote_any(buf_span(&batch->error), out);
        for (enum line_outcome outcome = LINE_STORED; outcome <= LINE_UNKNOWN; outcome++) {
            buf_printf(out, ",\"%s\":[", names[outcome]);
            list_lines(batch, outcome, true, out);
            buf_printf(out, "]");
        }
        buf_printf(out, ",\"last_sent_line\":%lu", last_sent(batch));
    }
    buf_printf(out, "}\n");
}

/* "  stored: lines 1 to 4, 6". */
static void print_lines(const struct append_batch *batch, enum line_outcome outcome,
                        const char *what)
{
    struct buf lines = {0};
    list_lines(batch, outcome, false, &lines);
    bool several = lines.len > 0 && memchr(lines.ptr + 1, ' ', lines.len - 1) != NULL;
    if (lines.len > 0)
        (void)fprintf(stderr, "  %s: line%s%.*s\n", what, several ? "s" : "", (int)lines.len,
                      (char *)lines.ptr);
    else if (outcome == LINE_STORED)
        (void)fprintf(stderr, "  stored: nothing\n");
    buf_release(&lines);
}

/* " 1 to 4, 6", or "[1,4],[6,6]". What came before the last batch is stored. */
static void list_lines(const struct append_batch *batch, enum line_outcome outcome, bool json,
                       struct buf *lines)
{
    uint64_t first = outcome == LINE_STORED && batch->stored_to > 0;
    uint64_t last = batch->stored_to;
    const char *gap = "";
    const unsigned count = sent_count(batch);
    for (unsigned i = 0; i <= count; i++) {
        const struct batch_line *line = i < count ? &batch->lines[i] : NULL;
        if (line != NULL && shown_outcome(line) != outcome)
            continue;
        if (line != NULL && first > 0 && line->number == last + 1) {
            last++;
            continue;
        }
        if (first > 0 && json)
            buf_printf(lines, "%s[%lu,%lu]", gap, first, last);
        else if (first > 0)
            buf_printf(lines, first < last ? "%s %lu to %lu" : "%s %lu", gap, first, last);
        gap = first > 0 ? "," : gap;
        first = last = line != NULL ? line->number : 0;
    }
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
