/* An imported schedule waits until its stream has a later event. Retention settings appear in an
 * export as records of `$deletions`, the deletion log. */
#include "supervisor/operator/schedules.h"

#include <jansson.h>

#include "common/cli/time_text.h"
#include "common/json_quote.h"
#include "common/stream_name.h"
#include "common/utf8.h"
#include "proto/deletion.h"

#define SCHEDULED_NAME "$scheduled"

static void set_member(struct name_set *set, struct span stream, bool is_member);

void schedules_print_json(uint64_t due_ms, struct span due_name, struct buf *out)
{
    if (due_ms == 0 || due_ms == UINT64_MAX)
        return;
    buf_printf(out, ",\"due\":%lu,\"due_name\":", due_ms);
    json_text_quote_any(due_name, out);
}

void schedules_print_text(uint64_t due_ms, struct span due_name, struct buf *out)
{
    char time[TIME_TEXT_LEN];
    if (due_ms == 0 || due_ms == UINT64_MAX)
        return;
    buf_printf(out, " due=%s due_name=", time_text_print_zoned(due_ms, time));
    utf8_put_visible(out, due_name);
}

bool schedules_take(struct schedules *schedules, struct span stream, struct span name, bool is_due,
                    struct buf *error)
{
    if (is_due && !span_equal(name, span_str(SCHEDULED_NAME))) {
        buf_printf(error, "due and due_name belong to exported events of the type " SCHEDULED_NAME
                          ". To schedule an event, use XADD with the field due or delay");
        return false;
    }
    set_member(&schedules->waiting, stream, is_due);
    return true;
}

void schedules_take_deletion(struct schedules *schedules, struct span name, struct span metadata)
{
    if (metadata.len == 0 || (!span_equal(name, span_str(DELETION_NAME_CONFIGURED)) &&
                              !span_equal(name, span_str(DELETION_NAME_DELETED))))
        return;
    json_t *done = json_loadb((const char *)metadata.ptr, metadata.len, JSON_ALLOW_NUL, NULL);
    const json_t *stream =
        json_object_get(json_array_get(json_object_get(done, "streams"), 0), "stream");
    if (json_is_string(stream))
        set_member(&schedules->configured,
                   span_of(json_string_value(stream), json_string_length(stream)),
                   json_integer_value(json_object_get(done, "max_len")) > 0 ||
                       json_integer_value(json_object_get(done, "max_age")) > 0);
    json_decref(done);
}

void schedules_warn(const struct schedules *schedules, struct buf *out)
{
    const size_t count = schedules->waiting.count;
    if (count > 0)
        buf_printf(out,
                   "sierradb: warning: %zu scheduled event%s still waiting, and won't fire: timers "
                   "aren't imported. Schedule %s again with XADD\n",
                   count, count == 1 ? " was" : "s were", count == 1 ? "it" : "them");
    const size_t configured = schedules->configured.count;
    if (configured > 0)
        buf_printf(out,
                   "sierradb: warning: %zu stream%s a retention by XCFGSET, which isn't imported. "
                   "Set it again: `sierradb deletions` at the source shows the settings\n",
                   configured, configured == 1 ? " had" : "s had");
}

void schedules_release(struct schedules *schedules)
{
    name_set_release(&schedules->waiting);
    name_set_release(&schedules->configured);
}

/* A member is the stream's key and name, so that all spellings of a stream count once. */
static void set_member(struct name_set *set, struct span stream, bool is_member)
{
    if (!is_member && set->count == 0)
        return;
    struct uuid key;
    struct span name;
    struct buf member = {0};
    stream_name_parse(stream, &key, &name);
    buf_append(&member, &key, sizeof key);
    buf_append_span(&member, name);
    if (is_member)
        (void)name_set_add(set, buf_span(&member));
    else
        name_set_remove(set, buf_span(&member));
    buf_release(&member);
}
