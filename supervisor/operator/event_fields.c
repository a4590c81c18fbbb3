/* If a line has a field `event_name`, its fields must be among event_name, payload, metadata,
 * timestamp and tags, each once and valid, or the line is refused. Tags may be given in the fields
 * or on the line, but not in both. */
#include "supervisor/operator/event_fields.h"

#include "common/event_tags.h"
#include "common/limits.h"
#include "common/utf8.h"
#include "proto/resp_reply.h"

/* Milliseconds of 1973 to 2554. Outside of them, a number is likely in another unit. */
#define TIMESTAMP_MS_MIN UINT64_C(100000000000)
#define TIMESTAMP_MS_MAX (UINT64_MAX / 1000000)
#define TIMESTAMP_DIGITS 14U

enum { NAME, PAYLOAD, METADATA, TIMESTAMP, TAGS, FIELDS };

static bool sort_fields(struct span list, struct span values[FIELDS]);
static bool are_valid(const struct span values[FIELDS]);
static bool is_timestamp(struct span text);

enum event_fields event_fields_read(const struct event_line *line, struct event_line *ret_event)
{
    struct span values[FIELDS] = {0};
    const bool are_known = sort_fields(line->payload, values);
    if (values[NAME].ptr == NULL)
        return FIELDS_OWN;
    if (!are_known || !are_valid(values) || (values[TAGS].len > 0 && line->tags.len > 0))
        return FIELDS_REFUSED;
    *ret_event = *line;
    ret_event->name = values[NAME];
    ret_event->payload = values[PAYLOAD];
    if (values[METADATA].ptr != NULL)
        ret_event->metadata = values[METADATA];
    if (values[TIMESTAMP].ptr != NULL)
        ret_event->timestamp_ms = resp_text_number(values[TIMESTAMP]);
    if (values[TAGS].len > 0)
        ret_event->tags = values[TAGS];
    return FIELDS_NAMED;
}

/* Sorts the values by field. Returns false if a field is unknown, or comes twice. */
static bool sort_fields(struct span list, struct span values[FIELDS])
{
    static const char *const names[FIELDS] = {"event_name", "payload", "metadata", "timestamp",
                                              "tags"};
    struct resp_item name;
    struct resp_item value;
    bool are_known = resp_item_next(&list, &name) == ERR_OK; /* the array's head */
    while (resp_item_next(&list, &name) == ERR_OK && resp_item_next(&list, &value) == ERR_OK) {
        unsigned i = 0;
        while (i < FIELDS && !span_equal(name.text, span_str(names[i])))
            i++;
        if (i == FIELDS || values[i].ptr != NULL)
            are_known = false;
        else
            values[i] = value.text;
    }
    return are_known;
}

static bool are_valid(const struct span values[FIELDS])
{
    struct buf why = {0};
    uint32_t count;
    const bool has_valid_tags =
        values[TAGS].len == 0 || event_tags_check(values[TAGS], &count, &why);
    buf_release(&why);
    return has_valid_tags && values[NAME].len <= EVENT_NAME_LEN_MAX && text_is_utf8(values[NAME]) &&
           !span_equal(values[NAME], span_str(EVENT_OF_FIELDS)) &&
           (values[TIMESTAMP].ptr == NULL || is_timestamp(values[TIMESTAMP]));
}

static bool is_timestamp(struct span text)
{
    if (text.len > TIMESTAMP_DIGITS)
        return false;
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] < '0' || text.ptr[i] > '9')
            return false;
    }
    const uint64_t ms = resp_text_number(text);
    return ms >= TIMESTAMP_MS_MIN && ms <= TIMESTAMP_MS_MAX;
}
