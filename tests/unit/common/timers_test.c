/* Tests the heap of timers against a plain list. While timers are set, moved and cancelled at
 * random, each fires once, in order and not early, and the heap reports the next due time. */
#include "common/timers.h"

#include "tests/sim/prng.h"
#include "tests/unit/run.h"

enum { COUNT = 200, STEPS = 20000 };

struct alarm {
    struct timer timer;
    uint64_t set_ns; /* when it is due; UINT64_MAX: it isn't set */
    uint64_t *last_ns;
};

/* A timer's `place` is its index in the heap + 1, so 0 shows that it has left the heap. */
static void fire(struct timer *timer, uint64_t now_ns)
{
    struct alarm *alarm = (struct alarm *)timer;
    ck_assert(alarm->set_ns <= now_ns && alarm->set_ns >= *alarm->last_ns && timer->place == 0);
    *alarm->last_ns = alarm->set_ns;
    alarm->set_ns = UINT64_MAX;
}

START_TEST(timers_fire_once_and_in_order_however_they_are_set_and_cancelled)
{
    static struct alarm alarms[COUNT];
    struct timers timers = {0};
    struct prng prng = {.state = 58};
    uint64_t last_ns = 0;
    for (unsigned i = 0; i < COUNT; i++)
        alarms[i] = (struct alarm){.timer.fire = fire, .set_ns = UINT64_MAX, .last_ns = &last_ns};
    for (uint64_t now_ns = 0; now_ns < STEPS; now_ns++) {
        struct alarm *alarm = &alarms[prng_below(&prng, COUNT)];
        /* A fifth of the steps cancel the timer: the chance is in millionths, and UINT64_MAX
         * cancels. */
        alarm->set_ns = prng_chance(&prng, 200000) ? UINT64_MAX : now_ns + prng_below(&prng, 500);
        timers_set(&timers, &alarm->timer, alarm->set_ns);
        if (now_ns % 7 != 0)
            continue;
        const uint64_t next_ns = timers_fire(&timers, now_ns);
        uint64_t least_ns = UINT64_MAX;
        for (unsigned i = 0; i < COUNT; i++)
            least_ns = min_u64(least_ns, alarms[i].set_ns);
        ck_assert(next_ns == least_ns && next_ns > now_ns);
    }
    ck_assert_uint_eq(timers_fire(&timers, UINT64_MAX - 1), UINT64_MAX);
    ck_assert(!timers_are_set(&timers));
    timers_release(&timers);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("timers");
    tcase_add_test(tcase, timers_fire_once_and_in_order_however_they_are_set_and_cancelled);
    return run_case(tcase);
}
