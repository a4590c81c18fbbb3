/* The lifetime and the counters of the coordinator. It is only a list of jobs (job.h), which
 * transaction.c, recovery.c and operator.c run. A tick only looks after the transactions that wait
 * for admission to their keys (start.c), and adapts the limit of that wait. */
#include "netd/transactions/start.h"

#include <stdlib.h>

#include "common/assert.h"

struct coordinator *coordinator_new(const struct coordinator_config *config)
{
    struct coordinator *coordinator = calloc(1, sizeof *coordinator);
    ASSERT(coordinator != NULL);
    coordinator->config = *config;
    coordinator->admission.keys.seed = config->hash_seed;
    return coordinator;
}

void coordinator_free(struct coordinator *coordinator)
{
    while (coordinator->jobs != NULL)
        job_free(coordinator->jobs);
    free(coordinator);
}

bool coordinator_has_room(const struct coordinator *coordinator)
{
    return jobs_have_room(coordinator);
}

bool coordinator_take_room_made(struct coordinator *coordinator)
{
    const bool made = coordinator->room_made;
    coordinator->room_made = false;
    return made;
}

void coordinator_tick(struct coordinator *coordinator)
{
    impatience_tick(&coordinator->impatience, coordinator->admission.waiting > 0,
                    router_now_ms(coordinator->config.router));
    coordinator->stats.wait_ms = 0;
    for (struct coordinator_job *job = coordinator->jobs, *next;
         job != NULL && coordinator->admission.waiting > 0; job = next) {
        next = job->next;
        if (job->start != NULL)
            start_tick(job->start);
    }
}

void coordinator_forget(struct coordinator_job *job)
{
    job->forgotten = true;
}

void coordinator_get_stats(const struct coordinator *coordinator,
                           struct coordinator_stats *ret_stats)
{
    *ret_stats = coordinator->stats;
}
