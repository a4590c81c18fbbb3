/* Tests the encoding of an event's extensions, a list of tagged optional fields. A list gives back
 * what was added, and truncated or changed bytes are never read beyond their end. A schedule is
 * *content*, while outcomes and retention changes are *bookkeeping*, and no list may have both.
 *
 * A schedule has the time at which a delayed event is due, and the type that it then gets. Outcomes
 * are a deletion's results for each version. An erasure removes an event's content for good, and
 * leaves its bookkeeping. */
#include "proto/extensions.h"

#include <stdlib.h>

#include "tests/sim/prng.h"
#include "tests/unit/run.h"

static const struct schedule schedule = {1800000000000, {(const uint8_t *)"Due", 3}};
static const struct retention_change change = {
    {.max_len = 7, .max_age_s = 60, .acked = true}, {{1, 2, 3}}, {(const uint8_t *)"queue", 5}};

START_TEST(what_is_added_is_found)
{
    struct buf content = {0}, bookkeeping = {0};
    struct schedule found;
    struct retention_change changed;
    extensions_add_schedule(&content, &schedule);
    extensions_add(&bookkeeping, EXTENSION_OUTCOMES, span_str("\1\2"));
    extensions_add_retention(&bookkeeping, &change);
    ck_assert(extensions_are_valid(buf_span(&content)));
    ck_assert(extensions_schedule(buf_span(&content), &found));
    ck_assert(found.due_ms == schedule.due_ms && span_equal(found.name, schedule.name));
    ck_assert(extensions_are_valid(buf_span(&bookkeeping)));
    ck_assert(extensions_retention(buf_span(&bookkeeping), &changed));
    ck_assert(changed.retention.max_len == 7 && changed.retention.max_age_s == 60 &&
              changed.retention.acked && span_equal(changed.stream, change.stream) &&
              uuid_equal(&changed.partition_key, &change.partition_key));
    ck_assert(!extensions_have_schedule(buf_span(&bookkeeping)));

    /* A mixed list is invalid, because an erasure couldn't remove the content and leave the
     * rest. */
    buf_append_span(&content, buf_span(&bookkeeping));
    ck_assert(!extensions_are_valid(buf_span(&content)));
    buf_release(&content);
    buf_release(&bookkeeping);
}
END_TEST

START_TEST(cut_or_changed_bytes_are_refused_or_read_within_bounds)
{
    struct prng prng = {.state = (uint64_t)_i};
    struct buf list = {0};
    if (_i % 2 == 0)
        extensions_add_schedule(&list, &schedule);
    else
        extensions_add_retention(&list, &change);
    for (size_t len = 1; len < list.len; len++)
        ck_assert(!extensions_are_valid(span_of(list.ptr, len)));
    for (unsigned round = 0; round < 5000; round++) {
        const size_t len = prng_range(&prng, 1, list.len);
        uint8_t *bytes = malloc(len);
        struct schedule found = {.name.ptr = bytes};
        struct retention_change changed = {.stream.ptr = bytes};
        memcpy(bytes, list.ptr, len);
        bytes[prng_below(&prng, len)] = (uint8_t)prng_below(&prng, 256);
        (void)extensions_schedule(span_of(bytes, len), &found);
        (void)extensions_retention(span_of(bytes, len), &changed);
        if (found.name.ptr + found.name.len > bytes + len ||
            changed.stream.ptr + changed.stream.len > bytes + len)
            ck_abort_msg("in round %u", round);
        free(bytes);
    }
    buf_release(&list);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("extensions");
    tcase_add_test(tcase, what_is_added_is_found);
    tcase_add_loop_test(tcase, cut_or_changed_bytes_are_refused_or_read_within_bounds, 0, 4);
    return run_case(tcase);
}
