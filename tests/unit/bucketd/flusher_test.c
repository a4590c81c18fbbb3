/* Tests the thread that flushes the log. The end of its job wakes the event loop only if the loop
 * awaits it, which the second argument of flusher_take says, and the loop never misses an awaited
 * end. The job blocks on a semaphore, so that the test decides when it ends. */
#include "bucketd/flusher.h"

#include <poll.h>

#include "tests/unit/run.h"

#define RACES 5000u

struct gated_job {
    struct job job;
    uv_sem_t gate;
    unsigned runs;
};

static uv_loop_t loop;
static struct flusher flusher;
static struct gated_job gated;

static void work(struct job *job, struct disk *)
{
    uv_sem_wait(&((struct gated_job *)job)->gate);
    ((struct gated_job *)job)->runs++;
}

static void setup(void)
{
    gated = (struct gated_job){.job.work = work};
    ck_assert(uv_loop_init(&loop) == 0 && uv_sem_init(&gated.gate, 0) == 0);
    flusher_init(&flusher, &loop, NULL);
    uv_ref((uv_handle_t *)&flusher.ended);
    uv_run(&loop, UV_RUN_NOWAIT); /* now the loop polls the flusher's eventfd */
}

static void teardown(void)
{
    flusher_release(&flusher);
    uv_run(&loop, UV_RUN_DEFAULT);
    ck_assert_int_eq(uv_loop_close(&loop), 0);
    uv_sem_destroy(&gated.gate);
}

START_TEST(an_end_that_nobody_awaits_wakes_nobody)
{
    /* the second round proves that the thread has finished all of the first */
    for (int round = 0; round < 2; round++) {
        flusher_start(&flusher, &gated.job);
        ck_assert_ptr_null(flusher_take(&flusher, false));
        uv_sem_post(&gated.gate);
        while (flusher_take(&flusher, false) == NULL)
            sched_yield();
    }
    ck_assert_uint_eq(gated.runs, 2);
    ck_assert_int_eq(poll(&(struct pollfd){.fd = uv_backend_fd(&loop), .events = POLLIN}, 1, 0), 0);
    ck_assert_ptr_null(flusher_take(&flusher, true));
}
END_TEST

/* The job ends before it is awaited, after that, or at the same time. If the loop misses an end,
 * the test's time runs out. */
START_TEST(an_awaited_end_wakes_the_loop)
{
    for (unsigned race = 0; race < RACES; race++) {
        flusher_start(&flusher, &gated.job);
        uv_sem_post(&gated.gate);
        struct job *job = NULL;
        for (unsigned looks = 0; job == NULL && looks < 4 * race; looks++)
            job = flusher_take(&flusher, false);
        while (job == NULL && (job = flusher_take(&flusher, true)) == NULL)
            uv_run(&loop, UV_RUN_ONCE);
    }
    ck_assert_uint_eq(gated.runs, RACES);
}
END_TEST

int main(void)
{
    TCase *tc = tcase_create("flusher");
    tcase_set_timeout(tc, 120);
    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_add_test(tc, an_end_that_nobody_awaits_wakes_nobody);
    tcase_add_test(tc, an_awaited_end_wakes_the_loop);
    return run_case(tc);
}
