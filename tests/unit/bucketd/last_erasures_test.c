/* Tests the table behind the guard INTACT, which tells at which watermark a stream last lost
 * content. The tests add more erasures than it keeps by name. It then knows only a bound for each
 * partition, so its answer may be too late but never too early, and its memory is given back.
 *
 * The guard lets an append demand that nothing was erased since the client's read. A watermark is a
 * partition's number of events, so an answer that is too late only refuses an append needlessly.
 * Erasure i happens at watermark i, in partition 3. The newest 5,000 at least must still be known
 * by name. */
#include "bucketd/core/deletion/last_erasures.h"

#include <malloc.h>
#include <stdio.h>

#include "tests/unit/run.h"

#define ERASURES 40000U
#define NAME_LEN 200

static struct span name_of(char name[static NAME_LEN + 1], uint32_t number)
{
    snprintf(name, NAME_LEN + 1, "%0*u", NAME_LEN, number);
    return span_str(name);
}

START_TEST(it_errs_only_towards_later_and_only_for_old_reads)
{
    struct last_erasures last = {0};
    char name[NAME_LEN + 1];
    uint32_t missed = 0;
    for (uint32_t i = 1; i <= ERASURES; i++)
        last_erasures_add(&last, 3, &(struct deletion){.stream = name_of(name, i)}, i);
    for (uint32_t i = 1; i <= ERASURES; i++)
        missed += last_erasures_find(&last, 3, name_of(name, i)) < i;
    ck_assert_uint_eq(missed, 0);
    const uint64_t forgotten = last_erasures_find(&last, 3, span_str("untouched"));
    ck_assert(forgotten > 0 && forgotten < ERASURES - 5000);
    ck_assert_uint_eq(last_erasures_find(&last, 4, span_str("untouched")), 0);
    last_erasures_release(&last);
}
END_TEST

static size_t allocated(void)
{
    const struct mallinfo2 info = mallinfo2();
    return info.uordblks + info.hblkhd;
}

/* Under AddressSanitizer mallinfo2 counts nothing, and its leak check judges instead. */
START_TEST(forgotten_erasures_give_their_memory_back)
{
    struct last_erasures last = {0};
    char name[NAME_LEN + 1];
    const size_t before = allocated();
    for (uint32_t i = 1; i <= ERASURES; i++)
        last_erasures_add(&last, 3, &(struct deletion){.stream = name_of(name, i)}, i);
    last_erasures_release(&last);
    ck_assert_uint_lt(allocated(), before + (1U << 20));
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("last_erasures");
    tcase_add_test(tcase, it_errs_only_towards_later_and_only_for_old_reads);
    tcase_add_test(tcase, forgotten_erasures_give_their_memory_back);
    return run_case(tcase);
}
