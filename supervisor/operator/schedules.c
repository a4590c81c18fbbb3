/* Prints due times, and remembers the streams that end in a schedule. */
#include "supervisor/operator/schedules.h"

#include <stdlib.h>
#include <xxhash.h>

#include "common/assert.h"
#include "common/json_quote.h"
#include "common/stream_name.h"
#include "supervisor/operator/encoding.h"
#include "supervisor/operator/time_text.h"

#define SCHEDULED_NAME "$scheduled"

static uint64_t hash_stream(struct span stream);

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
    if (!is_due && schedules->waiting.count == 0)
        return true;
    const uint64_t hash = hash_stream(stream);
    struct hash_entry *entry = hash_index_first(&schedules->waiting, hash);
    if (is_due && entry == NULL) {
        entry = calloc(1, sizeof *entry);
        ASSERT(entry != NULL);
        hash_index_add(&schedules->waiting, entry, hash);
    } else if (!is_due && entry != NULL) {
        hash_index_remove(&schedules->waiting, entry);
        free(entry);
    }
    return true;
}

void schedules_warn(const struct schedules *schedules, struct buf *out)
{
    const size_t count = schedules->waiting.count;
    if (count > 0)
        buf_printf(out,
                   "sierradb: warning: %zu scheduled event%s still waiting, and won't fire: timers "
                   "aren't imported. Schedule %s again with XADD\n",
                   count, count == 1 ? " was" : "s were", count == 1 ? "it" : "them");
}

void schedules_release(struct schedules *schedules)
{
    struct hash_index *index = &schedules->waiting;
    for (size_t i = 0; i < index->cell_count; i++) {
        for (struct hash_entry *entry = index->cells[i], *next; entry != NULL; entry = next) {
            next = entry->next;
            free(entry);
        }
    }
    free((void *)index->cells);
    *schedules = (struct schedules){0};
}

/* Only the hash is kept: the result is a count in a warning, and names may be long. */
static uint64_t hash_stream(struct span stream)
{
    struct uuid key;
    struct span name;
    stream_name_parse(stream, &key, &name);
    return XXH64(name.ptr, name.len, XXH64(key.bytes, sizeof key.bytes, 0));
}
