/* Tests the thread for merges in a process that can open no more files. */
#include "bucketd/background.h"

#include <sys/resource.h>

#include "tests/unit/run.h"

struct counted_job {
    struct job job;
    unsigned worked, done;
};

static void count_work(struct job *job, struct disk *)
{
    ((struct counted_job *)job)->worked++;
}

static void count_done(struct job *job)
{
    ((struct counted_job *)job)->done++;
}

/* The loop's index is the number of jobs. Without a job, there is no thread to end. */
START_TEST(jobs_need_no_new_descriptor)
{
    uv_loop_t loop;
    struct background background;
    struct counted_job counted = {.job = {.work = count_work, .done = count_done}};
    struct rlimit limit;
    ck_assert(uv_loop_init(&loop) == 0 && getrlimit(RLIMIT_NOFILE, &limit) == 0);
    background_init(&background, &loop, NULL);

    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &(struct rlimit){0, limit.rlim_max}), 0);
    for (int i = 0; i < _i; i++) {
        background_start(&background, &counted.job);
        uv_run(&loop, UV_RUN_DEFAULT);
    }
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &limit), 0);
    ck_assert_uint_eq(counted.worked, (unsigned)_i);
    ck_assert_uint_eq(counted.done, (unsigned)_i);

    background_release(&background);
    uv_run(&loop, UV_RUN_DEFAULT);
    ck_assert_int_eq(uv_loop_close(&loop), 0);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("background");
    tcase_add_loop_test(tcase, jobs_need_no_new_descriptor, 0, 3);
    return run_case(tcase);
}
