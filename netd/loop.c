/* Drives netd's core from a libuv loop. netd_end_turn says how long the loop may sleep. While the
 * router delays a frame of appends to gather more, the loop spins instead. */
#include "netd/loop.h"

#include <malloc.h>
#include <sched.h>

#include "common/heap.h"

/* The time between two checks of the heap. */
#define TRIM_MS 1000U

static struct buf *supervisor_outbox(void *ctx);
static void on_tick(uv_timer_t *timer);
static void give_back_memory(struct netd_loop *loop);
static void end_turn(void *ctx);
static void stay_awake(uv_idle_t *awake);

enum err netd_loop_init(struct netd_loop *loop, uv_loop_t *uv, struct config *config,
                        const struct log *log, const struct child_args *args)
{
    netd_env_posix_init(&loop->env, uv);
    sockets_init(&loop->sockets, uv);
    loop->opener = (struct opener){.fd = args->opener_fd, .is_direct = true};
    loop->sockets.tls.opener = loop->sockets.accounts_file.opener = &loop->opener;
    const struct netd_world world = {.env = &loop->env.env,
                                     .io = &loop->sockets.io,
                                     .log = log,
                                     .ctx = loop,
                                     .supervisor_outbox = supervisor_outbox};
    const enum err err = netd_init(&loop->netd, &world, config, args);
    if (err != ERR_OK)
        return err;
    heap_tune();
    uv_idle_init(uv, &loop->awake);
    uv_timer_init(uv, &loop->tick);
    loop->tick.data = loop;
    uv_timer_start(&loop->tick, on_tick, NETD_TICK_MS, NETD_TICK_MS);
    turns_start(&loop->turns, uv, end_turn, loop);
    return ERR_OK;
}

static struct buf *supervisor_outbox(void *ctx)
{
    const struct netd_loop *loop = ctx;
    return child_outbox(loop->child);
}

static void on_tick(uv_timer_t *timer)
{
    struct netd_loop *loop = timer->data;
    netd_tick(&loop->netd);
    if (uv_now(timer->loop) < loop->trim_at_ms)
        return;
    loop->trim_at_ms = uv_now(timer->loop) + TRIM_MS;
    give_back_memory(loop);
}

/* Returns the memory that is resident, but not in use. malloc keeps free memory that lies below
 * anything still in use, such as most of what many clients had before they left. */
static uint64_t spare_bytes(struct netd_env *env)
{
    const struct mallinfo2 heap = mallinfo2();
    const uint64_t resident = env->ops->memory_bytes(env), used = heap.uordblks + heap.hblkhd;
    return resident > used ? resident - used : 0;
}

/* Trims the heap once the spare memory has grown by HEAP_SPARE_BYTES. */
static void give_back_memory(struct netd_loop *loop)
{
    const uint64_t spare = spare_bytes(&loop->env.env);
    if (spare >= loop->spare_min + HEAP_SPARE_BYTES) {
        malloc_trim(0);
        loop->spare_min = spare_bytes(&loop->env.env);
    }
    loop->spare_min = min_u64(loop->spare_min, spare);
}

static void end_turn(void *ctx)
{
    struct netd_loop *loop = ctx;
    loop->sockets.handshakes = 0;
    const uint64_t wait_ms = netd_end_turn(&loop->netd);
    if (wait_ms != UINT64_MAX)
        turns_set_wait(&loop->turns, wait_ms);
    if (loop->netd.has_stopped)
        child_bye(loop->child);
    child_flush(loop->child);
    if (router_is_gathering(loop->netd.services.router)) {
        uv_idle_start(&loop->awake, stay_awake);
        sched_yield(); /* The awaited clients may need this CPU. */
    } else {
        uv_idle_stop(&loop->awake);
    }
}

/* An active idle handle makes libuv poll without sleeping. Its timers count milliseconds, which is
 * too coarse for gathering. */
static void stay_awake(uv_idle_t *)
{
}
