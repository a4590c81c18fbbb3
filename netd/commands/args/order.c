/* An id <ms>-<n> names the position ms * 10^6 + n. As in Redis, the ends of a range may be ids that
 * no event can have, so they are rounded inwards to positions. Ids, positions, times and the ids of
 * consumer groups look alike. A number whose size shows it to be of the wrong kind is refused with
 * advice, because it would silently select the wrong events.
 *
 * Events that were stored before positions were turned on have computed ones, up to
 * POSITION_OLD_END. A small number may be one of those, so some numbers that look like milliseconds
 * are accepted with a doubt (../doubts.h). */
#include "netd/commands/args/order.h"

#include "common/limits.h"
#include "common/time_unit.h"
#include "netd/commands/args/groups.h"

static const struct order_range no_events = {.from = POSITION_MAX, .to = 0};

static bool is_order_id(struct args *args, uint64_t first_part);
static bool refuse_time(struct args *args, enum time_unit unit, uint64_t number);
static uint64_t first_from(struct entry_id id);
static uint64_t last_up_to(struct entry_id id);

bool args_is_ordered_key(const struct args *args)
{
    return args->left > 0 && args->at->type == RESP_STRING && args->at->value.len > 0 &&
           args->at->value.ptr[0] == '$' && key_parse(args->at->value, 1).kind == KEY_OF_GROUPS;
}

bool args_ordered_key(struct args *args, struct key *ret_key)
{
    return args_group_key(args, 1, ret_key);
}

bool args_lack_partition(struct args *args, const char *instead)
{
    const bool subscribes = strcmp(instead, "EPSUB") == 0;
    if (args->left == 0 || args->at->value.len == 0 || args->at->value.ptr[0] != '$')
        return true;
    const struct key key = key_parse(args->at->value, PARTITION_COUNT_MAX);
    if (key.kind == KEY_PARTITION) {
        buf_printf(args->error, "$partition-%u is not a stream: read it with %s %u", key.partition,
                   instead, key.partition);
        return false;
    }
    if (subscribes && key.kind == KEY_STREAM) {
        buf_printf(args->error,
                   "$deletions-%u is read by XREAD and ESCAN: subscribe with EPSUB %u MATCH "
                   "$deletions",
                   key.partition, key.partition);
        return false;
    }
    return true;
}

bool args_position_is_no_time(struct args *args, uint64_t position)
{
    const enum time_unit unit = time_unit_of(position);
    if (unit == TIME_NONE || unit == TIME_NS)
        return true;
    if (unit != TIME_MS ||
        (args->doubts != NULL && !position_may_be_old(position, args->doubts->partition_count)))
        return refuse_time(args, unit, position);
    args_doubt(args, DOUBT_MILLISECONDS);
    return true;
}

bool args_event_position(struct args *args, const char *what, uint64_t *ret_position)
{
    struct entry_id id;
    if (args->left == 0 || !text_parse_id(args->at->value, 0, &id))
        return args_unexpected(args, what);
    const bool is_id = memchr(args->at->value.ptr, '-', args->at->value.len) != NULL;
    if (is_id ? !is_order_id(args, id.number) : !args_position_is_no_time(args, id.number))
        return false;
    *ret_position = is_id ? first_from(id) : min_u64(id.number, POSITION_MAX);
    args->at++;
    args->left--;
    return true;
}

bool args_position_range(struct args *args, struct order_range *ret_range)
{
    static const char what[] = "range value (-, +, or position)";
    struct order_range range = {.to = POSITION_MAX};
    const bool from_last = args_take_word(args, "+");
    if (!from_last && !args_take_word(args, "-") && !args_event_position(args, what, &range.from))
        return false;
    const bool to_last = args_take_word(args, "+");
    const bool to_first = !to_last && args_take_word(args, "-");
    if (!to_last && !to_first && !args_event_position(args, what, &range.to))
        return false;
    if (from_last && to_last)
        return args_fail(args, "start position cannot be '+' when the end is '+'");
    *ret_range = (struct order_range){.from = from_last ? POSITION_MAX : range.from,
                                      .to = to_first ? 0 : range.to,
                                      .reverse = from_last || to_first};
    return true;
}

bool args_id_range(struct args *args, bool reverse, struct order_range *ret_range)
{
    struct entry_id low;
    struct entry_id high;
    if (!args_range_end_by(args, reverse, is_order_id, reverse ? &high : &low) ||
        !args_range_end_by(args, !reverse, is_order_id, reverse ? &low : &high))
        return false;
    const uint64_t first = first_from(low);
    const uint64_t last = last_up_to(high);
    if (first > last)
        *ret_range = no_events;
    else
        *ret_range = (struct order_range){
            .from = reverse ? last : first, .to = reverse ? first : last, .reverse = reverse};
    return true;
}

bool args_ids_after(struct args *args, struct order_range *ret_range)
{
    struct entry_id id;
    if (!text_parse_id(args->at->value, 0, &id))
        return args_entry_id(args, &id); /* fails, and writes the error */
    if (!is_order_id(args, id.number))
        return false;
    args->at++;
    args->left--;
    *ret_range =
        (struct order_range){.from = min_u64(last_up_to(id) + 1, POSITION_MAX), .to = POSITION_MAX};
    return true;
}

/* Checks the first part of an id. A consumer group on these keys has ids that begin with a
 * partition's number, and such an id would be read as the store's start. A position, read as
 * milliseconds, would mean a time that never comes. */
static bool is_order_id(struct args *args, uint64_t first_part)
{
    if (first_part >= POSITION_OLD_END && first_part < POSITION_MAX) {
        buf_printf(args->error, "%lu is a position, not an ID: its ID is %lu-%lu", first_part,
                   first_part / POSITIONS_PER_MS, first_part % POSITIONS_PER_MS);
        return false;
    }
    const enum time_unit unit = time_unit_of(first_part);
    if (unit == TIME_S || unit == TIME_US)
        return refuse_time(args, unit, first_part);
    if (first_part == 0 || first_part > PARTITION_COUNT_MAX)
        return true;
    buf_printf(args->error,
               "an ID that begins with %lu is one of a consumer group: expected 0, a time in "
               "milliseconds, or an ID from XRANGE or XREAD of this key",
               first_part);
    return false;
}

static bool refuse_time(struct args *args, enum time_unit unit, uint64_t number)
{
    buf_printf(args->error, "%lu is a time in %s: write a time as the ID <ms>-0, here %lu-0",
               number, time_unit_name(unit), time_unit_to_ms(unit, number));
    return false;
}

/* Returns the lowest position whose id isn't below this one. */
static uint64_t first_from(struct entry_id id)
{
    if (id.number >= POSITION_MAX / POSITIONS_PER_MS)
        return POSITION_MAX;
    return (id.number * POSITIONS_PER_MS) + min_u64(id.sub, POSITIONS_PER_MS);
}

/* Returns the highest position whose id isn't above this one. */
static uint64_t last_up_to(struct entry_id id)
{
    id.sub = min_u64(id.sub, POSITIONS_PER_MS - 1);
    return first_from(id);
}
