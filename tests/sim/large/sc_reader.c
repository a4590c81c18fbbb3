/* Measures the latency of live delivery in the simulator of large clusters. One client follows all
 * new events in the global order, directly at its node's netd/order, the code that merges the logs
 * of all shards, and adds the time from each append to its delivery to the samples. A reader that
 * fails or ends fails the run. */
#include <stdlib.h>

#include "netd/order/reader.h"
#include "tests/sim/large/sc.h"

struct sc_reader {
    struct machine *machine;
    struct order_reader reader;
};

static void take_events(void *ctx);

/* A position in the global order is about the wall clock in nanoseconds, so the range begins
 * now. */
struct sc_reader *live_reader_begin(struct machine *machine)
{
    struct process *process = machine->process;
    struct sc_reader *reader = calloc(1, sizeof *reader);
    ASSERT(reader != NULL);
    reader->machine = machine;
    reader_init(&reader->reader, &process->netd.services.order,
                &(struct reader_config){
                    .range = {.from = netd_env_wall_ns(&process->env), .to = POSITION_MAX},
                    .wake = take_events,
                    .ctx = reader});
    reader_follow(&reader->reader);
    take_events(reader);
    process_wake(process);
    return reader;
}

void live_reader_end(struct sc_reader *reader)
{
    reader_release(&reader->reader);
    free(reader);
}

/* An event's timestamp is the millisecond in which its append was sent. */
static void take_events(void *ctx)
{
    struct sc_reader *reader = ctx;
    struct scale *scale = scale_of(reader->machine);
    const uint64_t now_ns = netd_env_wall_ns(&reader->machine->process->env);
    const struct rec_stored_event *event;
    enum order_step step;
    while ((step = reader_peek(&reader->reader, UINT32_MAX, &event)) == ORDER_READY) {
        samples_add(&scale->delivery, now_ns - event->timestamp_ms * MS);
        reader_pop(&reader->reader);
    }
    if (step != ORDER_PENDING)
        trace_fail(&scale->world.trace, "the live reader fails: %s",
                   reader->reader.waiter.failure.text);
}
