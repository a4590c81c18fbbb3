/* Asks a running node for the points of its buckets: they stand among the counters that bucketd
 * tells once a second (bucketd/report.c). */
#include "supervisor/backup/points.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "common/assert.h"
#include "supervisor/node/stats.h"
#include "supervisor/operator/control_client.h"

#define WAIT_MS_MAX 60000u
#define NOTICE_MS   3000u
#define POLL_MS     50u
#define NS_PER_MS   1000000u

static bool take(struct points *points, struct span processes, uint64_t since_ns,
                 char missing[static 24]);
static bool take_point(struct span stats, uint64_t since_ns, struct point *ret_point);

/* The clock of all processes of this machine. */
static uint64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 * NS_PER_MS + (uint64_t)now.tv_nsec;
}

bool points_ask(const struct config *config, struct points *ret_points)
{
    struct control_client *client;
    struct points points = {0};
    struct msg answer;
    char missing[24] = "";
    uint64_t since_ns = now_ns();
    if (control_client_open(config, &client) != ERR_OK)
        return false;
    /* A request for metrics makes the processes report now, not within the next second. */
    struct span refusal;
    (void)control_client_try(client, &(struct msg){.tag = TAG_metrics_req}, &answer, &refusal);
    bool answered, told = false;
    while ((answered = control_client_ask(client, &(struct msg){.tag = TAG_status_req}, &answer))) {
        points.count = 0;
        bool all = take(&points, answer.u.status_reply.processes, since_ns, missing);
        uint64_t waited_ms = (now_ns() - since_ns) / NS_PER_MS;
        if (all || waited_ms > WAIT_MS_MAX)
            break;
        if (!told && waited_ms > NOTICE_MS) {
            fprintf(stderr, "sierradb: waiting for %s\n", missing);
            told = true;
        }
        nanosleep(&(struct timespec){.tv_nsec = POLL_MS * NS_PER_MS}, NULL);
    }
    control_client_close(client);
    if (!answered) {
        points_release(&points);
        return false;
    }
    *ret_points = points;
    return true;
}

bool points_tell_damage(const struct config *config, uint32_t bucket, uint64_t segment)
{
    struct control_client *client;
    struct msg answer;
    const struct msg request = {.tag = TAG_repair_req,
                                .u.repair_req = {.bucket = bucket, .segment = segment}};
    if (control_client_open(config, &client) != ERR_OK)
        return false;
    bool told = control_client_ask(client, &request, &answer);
    control_client_close(client);
    return told;
}

void points_add(struct points *points, const struct point *point)
{
    points->list = realloc(points->list, (points->count + 1) * sizeof *points->list);
    ASSERT(points->list != NULL);
    points->list[points->count++] = *point;
}

void points_release(struct points *points)
{
    free(points->list);
    *points = (struct points){0};
}

/* True: all buckets have told one that isn't older than the question. */
static bool take(struct points *points, struct span processes, uint64_t since_ns,
                 char missing[static 24])
{
    struct rec_status_process process;
    bool all = true;
    while (rec_next_status_process(&processes, &process) == ERR_OK) {
        if (!span_equal(process.kind, span_str("bucket")))
            continue;
        struct point point = {.bucket = (uint32_t)process.index, .kind = POINT_UNSURE};
        bool down = span_equal(process.state, span_str("down")); /* it fails at every start */
        if (!take_point(process.stats, since_ns, &point) && !down && all) {
            snprintf(missing, 24, "%.*s", (int)process.name.len, (const char *)process.name.ptr);
            all = false;
        }
        points_add(points, &point);
    }
    return all;
}

static bool take_point(struct span stats, uint64_t since_ns, struct point *ret_point)
{
    uint64_t by_ns;
    struct span chain;
    char digits[17] = {0};
    if (!stats_find(stats, "backup_by_ns", &by_ns) || (by_ns != 0 && by_ns < since_ns) ||
        !stats_find(stats, "backup_idx", &ret_point->idx) ||
        !stats_find_text(stats, "backup_chain", &chain) || chain.len != sizeof digits)
        return false;
    memcpy(digits, chain.ptr + 1, chain.len - 1); /* behind its x */
    ret_point->kind = by_ns != 0            ? POINT_COMMITTED
                      : ret_point->idx != 0 ? POINT_ORPHAN
                                            : POINT_UNSURE;
    ret_point->chain = strtoull(digits, NULL, 16);
    return true;
}
