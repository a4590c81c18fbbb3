/* Tests that a message which isn't UTF-8 keeps all of its valid characters in JSON, also as an
 * error of the archive in a node's status. */
#include "supervisor/operator/lossy_json.h"

#include "supervisor/operator/answer_json.h"
#include "tests/unit/run.h"

static const struct {
    const char *text, *shown;
} cases[] = {
    {"", ""},
    {"a \u00e9 \u9375 \U0001f511", "a \u00e9 \u9375 \U0001f511"},
    {"Latin-1: cl\xe9s", "Latin-1: cl\ufffds"},
    {"\u9375\xe9\x8d; cut within", "\u9375\ufffd\ufffd; cut within"},
    {"cut at the end: \xf0\x9f\x94", "cut at the end: \ufffd\ufffd\ufffd"},
    {"a surrogate: \xed\xa0\x80\u00e9", "a surrogate: \ufffd\ufffd\ufffd\u00e9"},
};

START_TEST(only_invalid_bytes_are_replaced)
{
    json_t *json = lossy_json(span_str(cases[_i].text));
    ck_assert_pstr_eq(json_string_value(json), cases[_i].shown);
    json_decref(json);
}
END_TEST

START_TEST(the_status_keeps_such_problems_and_errors)
{
    const struct span text = span_str("no cl\xe9");
    struct buf note = {0};
    struct buf problems = {0};
    rec_pack_gossip_note(&note, &(struct rec_gossip_note){.archives = true, .error = text});
    rec_pack_report_problem(&problems, &(struct rec_report_problem){.text = text});
    json_t *status = status_json(
        &(struct msg_status_reply){.note = buf_span(&note), .problems = buf_span(&problems)});
    const char *problem = NULL;
    const char *error = NULL;
    (void)json_unpack(status, "{s:[s], s:{s:[s]}}", "problems", &problem, "archive", "errors",
                      &error);
    ck_assert_pstr_eq(problem, "no cl\ufffd");
    ck_assert_pstr_eq(error, "no cl\ufffd");
    json_decref(status);
    buf_release(&problems);
    buf_release(&note);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("lossy_json");
    tcase_add_loop_test(tcase, only_invalid_bytes_are_replaced, 0, sizeof cases / sizeof *cases);
    tcase_add_test(tcase, the_status_keeps_such_problems_and_errors);
    return run_case(tcase);
}
