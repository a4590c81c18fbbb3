/* Tests that `sierradb verify` names the lookup by which an index fails to find an event of the
 * log. The index has two events of one stream, with the versions 5 and 6 and the sequences 20
 * and 21. Each case is the first of them as the log has it, with at most one field that differs. */
#include "supervisor/files/verify_index.h"
#include "tests/unit/run.h"

#define OFFSET 20000U

static const struct {
    uint64_t version, sequence;
    uint8_t id;
    const char *missed_by;
} cases[] = {
    {5, 20, 1, NULL},        {4, 20, 1, "stream"},    {6, 20, 1, "stream"},
    {7, 20, 1, "stream"},    {5, 19, 1, "partition"}, {5, 21, 1, "partition"},
    {5, 22, 1, "partition"}, {5, 20, 2, "event id"},  {5, 20, 3, "event id"},
};

START_TEST(each_lookup_must_lead_to_the_event)
{
    const struct format_salt salt = {0};
    struct index *index = index_new(1, &salt);
    for (uint32_t i = 0; i < 2; i++)
        index_add(index, &(struct index_event){.event_id = {{(uint8_t)(1 + i)}},
                                               .version = 5 + i,
                                               .sequence = 20 + i,
                                               .stream = span_str("cart-1"),
                                               .position = OFFSET + (100 * i)});
    const struct event_view event = {.event_id = {{cases[_i].id}},
                                     .version = cases[_i].version,
                                     .sequence = cases[_i].sequence,
                                     .stream = span_str("cart-1")};
    ck_assert_pstr_eq(verify_index_misses(index, &salt, &event, OFFSET), cases[_i].missed_by);
    index_free(index);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("verify_index");
    tcase_add_loop_test(tcase, each_lookup_must_lead_to_the_event, 0, sizeof cases / sizeof *cases);
    return run_case(tcase);
}
