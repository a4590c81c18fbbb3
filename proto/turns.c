/* Before the loop waits, what has happened is worked off. */
#include "proto/turns.h"

static void on_prepare(uv_prepare_t *prepare)
{
    struct turns *turns = prepare->data;
    turns->end_turn(turns->ctx);
}

static void on_timer(uv_timer_t *timer)
{
    (void)timer; /* only wakes the loop: the end of the turn follows */
}

void turns_start(struct turns *turns, uv_loop_t *loop, void (*end_turn)(void *ctx), void *ctx)
{
    turns->end_turn = end_turn;
    turns->ctx = ctx;
    uv_timer_init(loop, &turns->timer);
    uv_prepare_init(loop, &turns->prepare);
    turns->prepare.data = turns;
    uv_prepare_start(&turns->prepare, on_prepare);
}

void turns_set_wait(struct turns *turns, uint64_t ms)
{
    if (ms == UINT64_MAX) {
        uv_timer_stop(&turns->timer);
        return;
    }
    uv_update_time(turns->timer.loop);
    uv_timer_start(&turns->timer, on_timer, ms, 0);
}
