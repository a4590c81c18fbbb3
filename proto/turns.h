/* The turns of a daemon's loop: what has happened is worked off at the end of each. */
#pragma once

#include <uv.h>

struct turns {
    uv_prepare_t prepare;
    uv_timer_t timer;
    void (*end_turn)(void *ctx);
    void *ctx;
};

/* From now on the loop calls end_turn behind all other callbacks, each time before it waits. */
void turns_start(struct turns *turns, uv_loop_t *loop, void (*end_turn)(void *ctx), void *ctx);
/* The next turn comes after so many ms at the latest; UINT64_MAX: when something happens. */
void turns_set_wait(struct turns *turns, uint64_t ms);
