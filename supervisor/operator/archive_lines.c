/* Prints the archive's lines in `status` and `cluster status`, from the status's field "archive":
 * the position up to which it has all events, its lag, and the age of the recovery point. Each
 * error, and the buckets that no node ships, get a `note:` line. */
#include "supervisor/operator/archive_lines.h"

#include <stdlib.h>

#include "common/cli/table.h"
#include "common/cli/text.h"
#include "common/cli/time_text.h"
#include "common/position.h"

static void print_unshipped(const json_t *buckets, unsigned columns, struct buf *out)
{
    struct buf list = {0};
    for (size_t i = 0; i < json_array_size(buckets); i++)
        buf_printf(&list, "%s%lld", i > 0 ? ", " : "",
                   json_integer_value(json_array_get(buckets, i)));
    if (list.len > 0)
        text_print(out, columns,
                   "note: archive: no node ships bucket%s %.*s. A bucket needs a leader with "
                   "archive.url",
                   json_array_size(buckets) > 1 ? "s" : "", (int)list.len, (char *)list.ptr);
    buf_release(&list);
}

static void print_duration(const char *before, const json_t *ms, const char *after, struct buf *out)
{
    char text[TABLE_CELL_LEN];
    table_duration(text, json_integer_value(ms));
    buf_printf(out, "%s%s%s", before, text, after);
}

/* An upload that fails has no end to estimate. */
static void print_recovery(const json_t *archive, struct buf *out)
{
    const json_t *age = json_object_get(archive, "recovery_point_age_ms");
    const json_t *none = json_object_get(archive, "no_backup_ms");
    const json_t *upload = json_object_get(archive, "upload_ms");
    const bool has_errors = json_array_size(json_object_get(archive, "errors")) > 0;
    if (json_is_integer(age))
        print_duration("; the cluster's recovery point is ", age, " old", out);
    else if (json_is_integer(none))
        print_duration(has_errors ? "; no backup, for " : "; no backup yet, for ", none, "", out);
    else
        buf_printf(out, "; the recovery point isn't known");
    if (json_integer_value(upload) > 0 && !has_errors)
        print_duration("; the upload needs about ", upload, " more", out);
}

void archive_lines_print(const json_t *status, unsigned columns, struct buf *out)
{
    const json_t *archive = json_object_get(status, "archive");
    const json_t *errors = json_object_get(archive, "errors");
    const char *text = json_string_value(json_object_get(archive, "position"));
    const uint64_t position = text != NULL ? strtoull(text, NULL, 10) : 0;
    char time[TIME_TEXT_LEN];
    char lag[TABLE_CELL_LEN];
    struct buf line = {0};
    if (archive == NULL)
        return;
    table_duration(lag, json_integer_value(json_object_get(archive, "lag_ms")));
    if (!json_is_true(json_object_get(archive, "ships")))
        buf_printf(&line, "this node leads no bucket");
    else if (position >= POSITION_FLOOR)
        buf_printf(&line, "has the events up to position %s (%s); lag %s", text,
                   time_text_print(position / POSITIONS_PER_MS, time), lag);
    else
        buf_printf(&line, "%s; lag %s",
                   position != 0 ? "no event has a position yet" : "no consistent cut yet", lag);
    print_recovery(archive, &line);
    text_print(out, columns, "archive: %.*s", (int)line.len, (char *)line.ptr);
    buf_release(&line);
    for (size_t i = 0; i < json_array_size(errors); i++)
        text_print(out, columns, "note: archive: %s", json_string_value(json_array_get(errors, i)));
    print_unshipped(json_object_get(archive, "unshipped"), columns, out);
}
