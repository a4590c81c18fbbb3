/* Tests which replies to a *placeholder* let `sierradb append` go on. A placeholder stands in for a
 * record of `$deletions`, the stream in which a partition logs its deletions, when events are
 * copied between stores, so that later events keep their sequence numbers in the partition. If the
 * node refuses it for good, it is left out. Any other error stops the copy. */
#include "supervisor/operator/placeholders.h"
#include "tests/unit/run.h"

static const struct {
    const char *reply;
    bool goes_on;
    uint64_t kept, left_out;
} cases[] = {
    {"%2\r\n+partition_id\r\n:3\r\n+partition_sequence\r\n:7\r\n", true, 1, 0},
    {"-NOPERM this user has no permissions to access the key\r\n", true, 0, 1},
    {"-WRONGVER current stream version is 4\r\n", true, 0, 1},
    {"-TIMEOUT outcome unknown\r\n", false, 0, 0},
    {"-CLUSTERDOWN partition unavailable\r\n", false, 0, 0},
};

START_TEST(only_a_lasting_refusal_leaves_it_out)
{
    struct placeholders placeholders;
    placeholders_init(&placeholders, 4);
    ck_assert(placeholders_on_reply(&placeholders, span_str(cases[_i].reply)) == cases[_i].goes_on);
    ck_assert_uint_eq(placeholders.kept, cases[_i].kept);
    ck_assert_uint_eq(placeholders.left_out, cases[_i].left_out);
    placeholders_release(&placeholders);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("placeholders");
    tcase_add_loop_test(tcase, only_a_lasting_refusal_leaves_it_out, 0,
                        sizeof cases / sizeof *cases);
    return run_case(tcase);
}
