/* A round is that of supervisor/backup/align.h: first points, the position, second points. */
#include "archived/ship/rounds.h"

#include <poll.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <unistd.h>

#include "archived/ship/workers.h"
#include "common/archive_url.h"
#include "common/clock.h"
#include "proto/child.h"
#include "supervisor/operator/control_client.h"

#define ROUND_MS_MAX   5000U /* also between cuts, so that a change of leader is noticed */
#define YOUNG_MS       10000U
#define YOUNG_ROUND_MS 200U /* while the node starts */
#define REPORT_MS_MIN  50U
#define POINT_POLL_MS  20U
#define POINT_POLLS    10U
#define LOG_AGAIN_MS   60000U

/* The supervisor's last answer. */
struct points {
    bool is_waiting;
    uint64_t generation, format;
    struct rec_archive_point *of; /* by bucket; idx 0: it has none now */
    bool *leads;
};

struct rounds {
    struct access *access;
    const struct config *config;
    const struct log *log;
    struct uuid cluster_id;
    struct control_client *control;
    struct workers *workers; /* NULL: until the key is read */
    int wake_fd, signal_fd;
    struct points points;
    struct bucket_news *news; /* by bucket, of the round at hand */
    enum archive_prefix prefix;
    bool are_positions_off;
    char error[STORAGE_ERROR_SIZE]; /* of this thread */
    bool has_logged_failure;
    uint64_t logged_ms;
    uint64_t logged_state;
};

static bool run_round(struct rounds *rounds, bool takes_cut, bool is_last);
static bool load_access(struct rounds *rounds);
static void probe_prefix(struct rounds *rounds);
static void take_first_points(struct rounds *rounds, bool takes_cut);
static uint64_t ask_position(struct rounds *rounds);
static void take_second_points(struct rounds *rounds, uint64_t position);
static void tell_workers(struct rounds *rounds);
static void report(struct rounds *rounds, bool wants_points);
static bool wait_until(struct rounds *rounds, uint64_t until_ms);

uint64_t rounds_stamp(const struct config *config)
{
    struct stat info = {.st_ino = 1};
    const bool has_meta = access(layout_path(config->dir, "meta.json").text, F_OK) == 0;
    if (!archive_url_is_s3(config->archive.url) && stat(config->archive.url, &info) != 0)
        return 0;
    return (2 * ((info.st_dev << 40U) + info.st_ino)) + has_meta;
}

int rounds_run(struct access *access, const struct uuid *cluster_id, uint64_t stamp,
               const struct log *log)
{
    const struct config *config = access->config;
    const uint32_t count = config->bucket.count;
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGUSR2);
    struct rounds rounds = {.access = access,
                            .config = config,
                            .log = log,
                            .cluster_id = *cluster_id,
                            .wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK),
                            .signal_fd = signalfd(-1, &signals, SFD_CLOEXEC),
                            .points.of = calloc(count, sizeof *rounds.points.of),
                            .points.leads = calloc(count, sizeof *rounds.points.leads),
                            .news = calloc(count, sizeof *rounds.news)};
    ASSERT(rounds.wake_fd >= 0 && rounds.signal_fd >= 0 && rounds.points.of != NULL &&
           rounds.points.leads != NULL && rounds.news != NULL);
    if (control_client_open(config, &rounds.control) != ERR_OK)
        return EXIT_FAILURE;
    uint64_t young_until_ms = clock_monotonic_ms() + YOUNG_MS;
    uint64_t cut_at_ms = 0;
    for (bool goes_on = true; goes_on;) {
        const uint64_t now_ms = clock_monotonic_ms();
        const uint64_t stamp_now = rounds_stamp(config);
        if (stamp_now != stamp && stamp_now != 0)
            return CHILD_EXIT_AGAIN;
        const bool takes_cut = now_ms >= cut_at_ms;
        const bool is_whole = run_round(&rounds, takes_cut, false);
        if (takes_cut && is_whole)
            young_until_ms = 0;
        const bool hurries = now_ms < young_until_ms;
        if (takes_cut)
            cut_at_ms = now_ms +
                        min_u64(config->archive.interval_ms, hurries ? YOUNG_ROUND_MS : UINT64_MAX);
        goes_on = wait_until(&rounds, min_u64(cut_at_ms, now_ms + ROUND_MS_MAX));
    }
    (void)run_round(&rounds, true, true);
    while (rounds.workers != NULL && workers_are_shipping(rounds.workers))
        usleep(POINT_POLL_MS * 1000); /* the supervisor limits that */
    return EXIT_SUCCESS;
}

/* False: it is worth repeating soon while the node starts. */
static bool run_round(struct rounds *rounds, bool takes_cut, bool is_last)
{
    if (!load_access(rounds)) {
        report(rounds, false);
        return false;
    }
    take_first_points(rounds, takes_cut);
    if (rounds->points.is_waiting) {
        if (!is_last && rounds->prefix != ARCHIVE_PREFIX_EMPTY)
            probe_prefix(rounds);
        return rounds->prefix == ARCHIVE_PREFIX_USED;
    }
    bool leads = false;
    for (uint32_t i = 0; i < rounds->config->bucket.count; i++)
        leads |= rounds->news[i].point.idx != 0;
    if (is_last) /* the position may take longer than the node waits */
        tell_workers(rounds);
    const uint64_t position = leads && takes_cut ? ask_position(rounds) : 0;
    if (position != 0)
        take_second_points(rounds, position);
    tell_workers(rounds);
    return position != 0;
}

/* Credentials that were read before still serve. */
static bool load_access(struct rounds *rounds)
{
    struct buf error = {0};
    const bool is_loaded = access_load(rounds->access, &error);
    if (!is_loaded || !rounds->points.is_waiting)
        (void)snprintf(rounds->error, sizeof rounds->error, "%.*s", (int)error.len,
                       error.len > 0 ? (char *)error.ptr : "");
    buf_release(&error);
    if (is_loaded && rounds->workers == NULL)
        rounds->workers = workers_start(rounds->access, &rounds->cluster_id, rounds->wake_fd);
    return rounds->workers != NULL;
}

static void probe_prefix(struct rounds *rounds)
{
    struct storage *storage = storage_open(rounds->access);
    struct buf generations = {0};
    const enum err err = storage_read_generations(storage, &generations);
    rounds->prefix = err != ERR_OK          ? ARCHIVE_PREFIX_UNKNOWN
                     : generations.len == 0 ? ARCHIVE_PREFIX_EMPTY
                                            : ARCHIVE_PREFIX_USED;
    memcpy(rounds->error, storage->error, sizeof rounds->error);
    buf_release(&generations);
    storage_close(storage);
    report(rounds, false);
}

/* --- Taking a cut --- */

/* A busy leader has no point while its own disk is behind those of its followers. */
static void take_first_points(struct rounds *rounds, bool takes_cut)
{
    const struct points *points = &rounds->points;
    const uint32_t count = rounds->config->bucket.count;
    const int64_t taken_ms = (int64_t)clock_monotonic_ms();
    memset(rounds->news, 0, count * sizeof *rounds->news);
    bool lacks_one = true;
    for (unsigned polls = 0; lacks_one && polls < POINT_POLLS; polls++) {
        if (polls > 0)
            usleep(POINT_POLL_MS * 1000);
        report(rounds, true);
        lacks_one = false;
        for (uint32_t i = 0; i < count; i++) {
            const uint64_t idx = points->of[i].idx;
            if (idx != 0)
                rounds->news[i] = (struct bucket_news){
                    .point = points->of[i], .cut = {takes_cut ? idx : 0, idx, 0, taken_ms}};
            lacks_one |= points->leads[i] && rounds->news[i].point.idx == 0;
        }
    }
}

static uint64_t ask_position(struct rounds *rounds)
{
    struct msg answer;
    struct span refusal;
    if (!control_client_try(rounds->control, &(struct msg){.tag = TAG_position_req}, &answer,
                            &refusal))
        return 0;
    rounds->are_positions_off = answer.u.position_reply.are_off;
    return answer.u.position_reply.position;
}

/* A second point must have all that was committed when the position was told. A leader of several
 * replicas is sure of that an election timeout later. */
static void take_second_points(struct rounds *rounds, uint64_t position)
{
    const uint64_t told_ms = clock_monotonic_ms();
    const uint64_t until_ms = told_ms + (2 * rounds->config->replication.election_timeout_ms) +
                              ((uint64_t)POINT_POLLS * POINT_POLL_MS);
    uint64_t wait_ms = 0;
    do {
        usleep((useconds_t)min_u64(wait_ms, ROUND_MS_MAX) * 1000);
        if (wait_ms > 0)
            report(rounds, true);
        const bool is_first = wait_ms == 0;
        wait_ms = 0;
        for (uint32_t i = 0; i < rounds->config->bucket.count; i++) {
            const struct rec_archive_point *point = &rounds->points.of[i];
            struct bucket_news *news = &rounds->news[i];
            if (news->point.idx == 0 || news->cut.position != 0 || !rounds->points.leads[i] ||
                point->term != news->point.term ||
                workers_have(rounds->workers, i, news->cut.first_idx, position))
                continue;
            if (point->idx == 0 || is_first || point->confirmed_ms < told_ms) {
                const uint64_t lacks_ms = point->idx == 0 ? POINT_POLL_MS
                                          : is_first      ? 0
                                                          : told_ms - point->confirmed_ms;
                wait_ms = max_u64(wait_ms, lacks_ms + 1);
                continue;
            }
            news->point = *point;
            news->cut.second_idx = point->idx;
            news->cut.position = position;
        }
    } while (wait_ms > 0 && clock_monotonic_ms() < until_ms);
}

/* The cluster is asked only once something has been erased. */
static void tell_workers(struct rounds *rounds)
{
    struct msg answer;
    struct span refusal;
    bool is_asked = false;
    bool is_answered = false;
    for (uint32_t i = 0; i < rounds->config->bucket.count; i++) {
        struct bucket_news *news = &rounds->news[i];
        news->generation = rounds->points.generation;
        news->format = rounds->points.format;
        if (news->point.erased_idx > 0 && !is_asked) {
            is_asked = true;
            is_answered = control_client_try(rounds->control, &(struct msg){.tag = TAG_cluster_req},
                                             &answer, &refusal);
        }
        if (is_answered)
            news->erased_idx =
                min_u64(news->point.erased_idx, erased_idx_everywhere(&answer.u.cluster_reply, i));
        if (!rounds->points.leads[i] || news->point.idx != 0)
            workers_tell(rounds->workers, i, rounds->points.leads[i] ? news : NULL);
    }
}

/* --- The supervisor --- */

static void log_trouble(struct rounds *rounds, const char *error, struct span buckets)
{
    const uint64_t now_ms = clock_monotonic_ms();
    struct rec_shipped_bucket bucket;
    uint64_t state = ARCHIVE_SHIPS;
    while (rec_next_shipped_bucket(&buckets, &bucket) == ERR_OK)
        state = max_u64(state, bucket.state);
    if (state != rounds->logged_state && archive_state_text(state) != NULL)
        log_error(rounds->log, "archive.diverged", "reason=\"%s\"", archive_state_text(state));
    rounds->logged_state = state;
    const bool is_due = rounds->logged_ms == 0 || now_ms - rounds->logged_ms >= LOG_AGAIN_MS;
    if (error[0] != '\0' && is_due) {
        log_warn(rounds->log, "archive.failed", "error=\"%s\"", error);
        rounds->logged_ms = now_ms;
        rounds->has_logged_failure = true;
    } else if (error[0] == '\0' && rounds->has_logged_failure) {
        log_info(rounds->log, "archive.recovered", NULL);
        rounds->has_logged_failure = false;
    }
}

static void take_reply(struct rounds *rounds, const struct msg_archive_reply *reply)
{
    struct points *points = &rounds->points;
    const uint32_t count = rounds->config->bucket.count;
    struct rec_archive_point point;
    points->is_waiting = reply->is_waiting;
    points->generation = reply->generation;
    points->format = reply->format;
    memset(points->of, 0, count * sizeof *points->of);
    memset(points->leads, 0, count * sizeof *points->leads);
    for (struct span list = reply->points; rec_next_archive_point(&list, &point) == ERR_OK;) {
        ASSERT(point.bucket < count);
        points->of[point.bucket] = point;
        points->leads[point.bucket] = true;
    }
}

/* After a missing answer, later ones would be out of step. */
static void report(struct rounds *rounds, bool wants_points)
{
    struct workers_report shipped = {0};
    struct buf stats = {0};
    struct msg answer;
    struct span refusal;
    if (rounds->workers != NULL)
        workers_report(rounds->workers, &shipped);
    const char *error = rounds->error[0] != '\0' ? rounds->error : shipped.error;
    log_trouble(rounds, error, buf_span(&shipped.buckets));
    access_print_stats(rounds->access, &stats);
    buf_printf(&stats, "stored_bytes %" PRIu64 "\n", shipped.stored_bytes);
    const struct msg request = {.tag = TAG_archive_req,
                                .u.archive_req = {.wants_points = wants_points,
                                                  .buckets = buf_span(&shipped.buckets),
                                                  .error = span_str(error),
                                                  .prefix = rounds->prefix,
                                                  .are_positions_off = rounds->are_positions_off,
                                                  .stats = buf_span(&stats)}};
    if (!control_client_try(rounds->control, &request, &answer, &refusal)) {
        log_error(rounds->log, "supervisor.lost", "error=\"%.*s\"", (int)refusal.len,
                  (const char *)refusal.ptr);
        _exit(EXIT_FAILURE);
    }
    if (wants_points)
        take_reply(rounds, &answer.u.archive_reply);
    buf_release(&shipped.buckets);
    buf_release(&stats);
}

/* Reports what the workers do meanwhile. False: the node stops. */
static bool wait_until(struct rounds *rounds, uint64_t until_ms)
{
    struct pollfd fds[] = {{rounds->signal_fd, POLLIN, 0}, {rounds->wake_fd, POLLIN, 0}};
    uint64_t now_ms = clock_monotonic_ms();
    do {
        eventfd_t wakes;
        (void)poll(fds, 2, (int)(until_ms - min_u64(now_ms, until_ms)));
        if (fds[0].revents == 0 && eventfd_read(rounds->wake_fd, &wakes) == 0) {
            report(rounds, false);
            now_ms = clock_monotonic_ms();
            (void)poll(fds, 1, (int)min_u64(until_ms - min_u64(now_ms, until_ms), REPORT_MS_MIN));
        }
        now_ms = clock_monotonic_ms();
    } while (fds[0].revents == 0 && now_ms < until_ms);
    return fds[0].revents == 0;
}
