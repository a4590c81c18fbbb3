/* The queue of a connection's answers: their order, what waits for what, clients that go away. */
#include <stdio.h>
#include <stdlib.h>

#include "netd/clients/replies.h"
#include "netd/resp/resp.h"
#include "tests/unit/run.h"

static struct request_pool pool;
static struct replies replies;
static unsigned moved, waited, called;

static void on_done(struct replies *of, bool has_moved)
{
    ck_assert_ptr_eq(of, &replies);
    moved += has_moved;
    waited += !has_moved;
}

static void setup(void)
{
    pool = (struct request_pool){0};
    replies = (struct replies){.pool = &pool, .on_done = on_done};
    moved = waited = called = 0;
}

static void teardown(void)
{
    for (struct request *request = pool.first, *next; request != NULL; request = next) {
        next = request->next;
        buf_release(&request->out);
        buf_release(&request->bytes);
        buf_release(&request->lookup.body);
        free(request);
    }
    buf_release(&replies.out);
    buf_release(&pool.answered);
}

static void answer(struct request *request, const char *text)
{
    resp_simple_str(request_out(request), text);
    request_done(request);
}

static void ck_output(const char *expected)
{
    ck_assert_uint_eq(replies.out.len, strlen(expected));
    ck_assert(replies.out.len == 0 || memcmp(replies.out.ptr, expected, replies.out.len) == 0);
}

static void count_call(struct request *request)
{
    (void)request;
    called++;
}

START_TEST(answers_leave_in_the_order_of_the_commands)
{
    struct request *a = request_new(&replies, CLASS_READ, 2);
    struct request *b = request_new(&replies, CLASS_READ, 2);
    struct request *c = request_new(&replies, CLASS_READ, 2);
    answer(c, "c");
    ck_output("");
    ck_assert_uint_eq(replies.waiting_bytes, 4);
    answer(a, "a");
    ck_output("+a\r\n");
    request_fail(b, "ERR", span_str("b"));
    ck_output("+a\r\n-ERR b\r\n+c\r\n");
    ck_assert_uint_eq(replies.waiting_bytes, 0);
    ck_assert_uint_eq(replies.pending, 0);
    ck_assert_uint_eq(replies.in_flight[CLASS_READ], 0);
    ck_assert_uint_eq(pool.errors, 1);
    ck_assert_uint_eq(pool.count, 3);
    ck_assert(moved == 2 && waited == 1);
}
END_TEST

START_TEST(appends_and_reads_never_overlap)
{
    struct request *append = request_new(&replies, CLASS_APPEND, 2);
    ck_assert(!replies_must_wait(&replies, CLASS_APPEND));
    ck_assert(!replies_must_wait(&replies, CLASS_LOCAL));
    ck_assert(replies_must_wait(&replies, CLASS_READ));
    ck_assert(replies_must_wait(&replies, CLASS_BARRIER));
    answer(append, "OK");
    ck_assert(!replies_must_wait(&replies, CLASS_BARRIER));
    struct request *read = request_new(&replies, CLASS_READ, 2);
    ck_assert(replies_must_wait(&replies, CLASS_APPEND));
    ck_assert(!replies_must_wait(&replies, CLASS_READ));
    request_withdraw(read);
    ck_assert(!replies_must_wait(&replies, CLASS_APPEND));
    struct request *barrier = request_new(&replies, CLASS_BARRIER, 2);
    ck_assert(replies_must_wait(&replies, CLASS_APPEND));
    ck_assert(replies_must_wait(&replies, CLASS_READ));
    answer(barrier, "OK");
}
END_TEST

START_TEST(a_request_goes_on_when_it_is_the_first_one)
{
    struct request *a = request_new(&replies, CLASS_READ, 2);
    struct request *b = request_new(&replies, CLASS_READ, 2);
    b->resume = count_call;
    answer(a, "a");
    ck_assert_uint_eq(called, 1);
    b->sent = count_call;
    answer(b, "b");
    ck_assert_uint_eq(called, 2);
}
END_TEST

START_TEST(a_blocked_request_holds_up_those_behind_it)
{
    struct request *blocked = request_new(&replies, CLASS_READ, 2);
    replies.blocked = 1;
    ck_assert(replies_must_wait(&replies, CLASS_READ));
    ck_assert(replies_must_wait(&replies, CLASS_APPEND));
    ck_assert(!replies_must_wait(&replies, CLASS_LOCAL));
    replies.blocked = 0;
    ck_assert(!replies_must_wait(&replies, CLASS_READ));
    answer(blocked, "OK");
}
END_TEST

START_TEST(a_reply_in_parts_ends_with_its_request)
{
    struct request *request = request_new(&replies, CLASS_READ, 2);
    replies.open = true;
    request->resume = count_call;
    replies_resume(&replies);
    replies_resume(&replies); /* it didn't ask to go on again */
    ck_assert_uint_eq(called, 1);
    replies.out.len = 0; /* the beginning has left */
    request->reply_start = 1000;
    answer(request, "end");
    ck_assert(!replies.open);
    ck_assert_uint_eq(replies.read_bytes, 0); /* says nothing of usual replies */
}
END_TEST

START_TEST(appends_go_on_without_their_client)
{
    struct request *append = request_new(&replies, CLASS_APPEND, 2);
    struct request *second = request_new(&replies, CLASS_APPEND, 2);
    struct request *local = request_new(&replies, CLASS_LOCAL, 2);
    append->cancel = second->cancel = local->cancel = count_call;
    append->writing = true;
    answer(second, "OK");
    replies_abandon(&replies);
    ck_assert_uint_eq(called, 2); /* not for the one that isn't answered yet */
    ck_assert_uint_eq(pool.count, 2);
    moved = waited = 0;
    append->writing = false;
    answer(append, "OK");
    ck_assert_uint_eq(pool.count, 3);
    ck_assert(moved == 0 && waited == 0);
    ck_output("");
}
END_TEST

START_TEST(answers_are_measured_from_the_last_byte_until_they_are_sent)
{
    replies.read_ns = 1000000;
    struct request *first = request_new(&replies, CLASS_APPEND, 2);
    struct request *second = request_new(&replies, CLASS_APPEND, 2);
    replies.read_ns = 1400000;
    struct request *third = request_new(&replies, CLASS_APPEND, 2);
    answer(second, "2");
    answer(first, "1");
    replies_sent(&pool, 1450000); /* 450 µs, twice */
    answer(third, "3");
    struct request *blocked = request_new(&replies, CLASS_READ, 2);
    struct request *read = request_new(&replies, CLASS_READ, 2);
    blocked->read_ns = 0; /* as when it begins to wait */
    answer(blocked, "event");
    answer(read, "4");
    answer(request_new(&replies, CLASS_LOCAL, 2), "PONG");
    replies_sent(&pool, 13400000); /* 12 ms */
    ck_assert_uint_eq(pool.append_times.counts[3], 2);
    ck_assert_uint_eq(pool.append_times.counts[8], 1);
    ck_assert_uint_eq(pool.append_times.sum_ns, 2 * 450000 + 12000000);
    ck_assert_uint_eq(pool.read_times.counts[8], 1);
    ck_assert_uint_eq(pool.read_times.sum_ns, 12000000);
}
END_TEST

START_TEST(errors_are_counted_by_their_first_word)
{
    char code[ERROR_CODES_MAX + 1][8];
    request_fail(request_new(&replies, CLASS_READ, 2), "ERR", span_str("one"));
    request_fail(request_new(&replies, CLASS_READ, 2), "WRONGVER", span_str("two"));
    request_fail(request_new(&replies, CLASS_READ, 2), "ERR", span_str("three"));
    ck_assert_str_eq(pool.codes[0].code, "ERR");
    ck_assert_uint_eq(pool.codes[0].count, 2);
    ck_assert_uint_eq(pool.codes[1].count, 1);
    for (unsigned i = 0; i <= ERROR_CODES_MAX; i++) { /* more than there are places */
        snprintf(code[i], sizeof code[i], "E%u", i);
        replies_count_error(&pool, code[i]);
    }
    ck_assert_uint_eq(pool.errors, 3 + ERROR_CODES_MAX + 1);
    ck_assert_str_eq(pool.codes[ERROR_CODES_MAX - 1].code, "E61");
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("replies");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, answers_leave_in_the_order_of_the_commands);
    tcase_add_test(tcase, appends_and_reads_never_overlap);
    tcase_add_test(tcase, a_request_goes_on_when_it_is_the_first_one);
    tcase_add_test(tcase, a_blocked_request_holds_up_those_behind_it);
    tcase_add_test(tcase, a_reply_in_parts_ends_with_its_request);
    tcase_add_test(tcase, appends_go_on_without_their_client);
    tcase_add_test(tcase, answers_are_measured_from_the_last_byte_until_they_are_sent);
    tcase_add_test(tcase, errors_are_counted_by_their_first_word);
    return run_case(tcase);
}
