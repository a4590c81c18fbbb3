/* Carries out the main thread's actions (archived/core/cycles.h). Its reports carry what the other
 * threads have found: the workers that upload, the peer reader that checks another node's object,
 * the recorder of the cluster's members, and the lookout for other generations.
 *
 * The workers use the dispatch too, so each call of the cycles is made under their lock, and no
 * request is.
 *
 * The process exits when a stop is complete, or the supervisor is lost. It asks for a restart if
 * daemon_stamp changes. */
#include "archived/ship/daemon.h"

#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <unistd.h>

#include "archived/core/cycles.h"
#include "archived/ship/key_files.h"
#include "archived/ship/lookout.h"
#include "archived/ship/peer_reader.h"
#include "archived/ship/recorder.h"
#include "archived/ship/workers.h"
#include "archived/storage/members.h"
#include "common/archive_url.h"
#include "common/clock.h"
#include "proto/child.h"
#include "proto/client/control.h"

#define REPORT_MS_MIN  50
#define LOG_AGAIN_MS   60000U
#define PROBE_REPORT_S 5

struct daemon {
    struct access *access;
    const struct msg_split_plan *plan; /* a split's; NULL: upload the buckets in service */
    const struct log *log;
    struct control_client *control;
    struct workers *workers;
    struct peer_reader *peer_reader;
    struct recorder *recorder;
    struct lookout *lookout;
    struct buf members; /* the archive_members that an empty node has found */
    int wake_fd, signal_fd;
    struct cycles cycles;
    bool can_ship;                  /* The key is read, and any predecessor is named. */
    char error[STORAGE_ERROR_SIZE]; /* the last error of this thread */
    char key_problem[STORAGE_ERROR_SIZE];
    const char *key_advice;
    int64_t report_at_ms; /* the workers' next change is reported no sooner */
    bool has_logged_failure;
    uint64_t logged_ms;
    uint64_t logged_state;
    char damage[SHIPPER_ERROR_SIZE]; /* the latest; it stays when the bucket's leader changes */
    int64_t damage_until_ms, damage_logged_ms;
    char logged_damage[SHIPPER_ERROR_SIZE];
};

struct probe {
    struct storage *storage;
    enum archive_prefix prefix;
    struct members_folder folder; /* the members of the newest generation */
};

static void carry_out(struct daemon *daemon, enum cycle_action action);
static void begin_cycle(struct daemon *daemon);
static bool name_predecessor(struct daemon *daemon);
static void tell_recorder(struct daemon *daemon, struct span members);
static void turn_lookout(struct daemon *daemon);
static void probe_prefix(struct daemon *daemon);
static void wait_until(struct daemon *daemon, int64_t until_ms);
static bool ask(struct daemon *daemon, enum msg_tag tag, struct msg *ret_answer);
static struct shipper_report collect_reports(struct daemon *daemon, struct buf *buckets);
static struct msg report(struct daemon *daemon, bool wants_points);
static void log_trouble(struct daemon *daemon, const char *error, struct span buckets);
static void log_damage(struct daemon *daemon);

static int64_t now_ms(void)
{
    return (int64_t)clock_monotonic_ms();
}

uint64_t daemon_stamp(const struct config *config)
{
    struct stat info = {.st_ino = 1};
    const bool has_meta = access(layout_path(config->dir, "meta.json").text, F_OK) == 0;
    if (!archive_url_is_s3(config->archive.url) && stat(config->archive.url, &info) != 0)
        return 0;
    return (2 * ((info.st_dev << 40U) + info.st_ino)) + has_meta;
}

int daemon_run(struct access *access, const struct uuid *cluster_id, uint64_t stamp,
               const struct msg_split_plan *plan, const struct log *log)
{
    const struct config *config = access->config;
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGURG);
    struct daemon daemon = {.access = access,
                            .plan = plan,
                            .log = log,
                            .key_advice = "",
                            .wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK),
                            .signal_fd = signalfd(-1, &signals, SFD_CLOEXEC)};
    ASSERT(daemon.wake_fd >= 0 && daemon.signal_fd >= 0);
    struct buf error = {0};
    if (control_client_dial(config, CONTROL_ANSWER_MS_MAX, &daemon.control, &error) != ERR_OK) {
        fprintf(stderr, "sierradb: %.*s", (int)error.len, (const char *)error.ptr);
        buf_release(&error);
        return EXIT_FAILURE;
    }
    daemon.workers = workers_new(access, cluster_id, daemon.wake_fd);
    daemon.peer_reader = peer_reader_new(access);
    daemon.recorder = recorder_new(access);
    daemon.lookout = lookout_new(access, log, daemon.wake_fd);
    const struct cycles_config cycles_config = {.bucket_count = config->bucket.count,
                                                .interval_ms = config->archive.interval_ms,
                                                .election_timeout_ms =
                                                    config->replication.election_timeout_ms,
                                                .is_staged = plan != NULL};
    cycles_init(&daemon.cycles, &cycles_config, workers_lock(daemon.workers), now_ms());
    for (;;) {
        const enum cycle_action action = cycles_next(&daemon.cycles, now_ms());
        workers_unlock(daemon.workers);
        if (action == CYCLE_EXIT) {
            (void)report(&daemon, false);
            return EXIT_SUCCESS;
        }
        if (action == CYCLE_BEGIN && daemon.cycles.stop.phase == STOP_NOT_ASKED) {
            const uint64_t stamp_now = daemon_stamp(config);
            if (stamp_now != stamp && stamp_now != 0)
                return CHILD_EXIT_AGAIN;
        }
        carry_out(&daemon, action);
        workers_lock(daemon.workers);
    }
}

/* Takes the lock, which the caller releases. */
static struct cycles *lock_cycles(struct daemon *daemon)
{
    workers_lock(daemon->workers);
    return &daemon->cycles;
}

static void carry_out(struct daemon *daemon, enum cycle_action action)
{
    struct msg answer;
    bool is_answered;
    switch (action) {
    case CYCLE_BEGIN:
        begin_cycle(daemon);
        return;
    case CYCLE_PROBE_PREFIX:
        probe_prefix(daemon);
        return;
    case CYCLE_WAIT:
        wait_until(daemon, daemon->cycles.due_ms);
        return;
    case CYCLE_ASK_FIRST_POINTS:
    case CYCLE_ASK_SECOND_POINTS:
        answer = report(daemon, true);
        if (daemon->can_ship)
            peer_reader_on_reply(daemon->peer_reader, &answer.u.archive_reply);
        tell_recorder(daemon, answer.u.archive_reply.members);
        lookout_on_reply(daemon->lookout, &answer.u.archive_reply);
        workers_set_share(daemon->workers, answer.u.archive_reply.cpu_ppm);
        turn_lookout(daemon);
        cycles_on_points(lock_cycles(daemon), &answer.u.archive_reply, now_ms());
        break;
    case CYCLE_ASK_POSITION:
        is_answered = ask(daemon, TAG_position_req, &answer);
        cycles_on_position(lock_cycles(daemon), is_answered ? &answer.u.position_reply : NULL,
                           now_ms());
        break;
    case CYCLE_ASK_CLUSTER:
        is_answered = ask(daemon, TAG_cluster_req, &answer);
        cycles_on_cluster(lock_cycles(daemon), is_answered ? &answer.u.cluster_reply : NULL,
                          now_ms());
        break;
    case CYCLE_EXIT:
        return;
    }
    workers_unlock(daemon->workers);
}

/* Loads the keys and credentials. If that fails in a later cycle, those that were read before still
 * serve. */
static void begin_cycle(struct daemon *daemon)
{
    struct buf error = {0};
    const bool is_loaded = access_load(daemon->access, &error);
    if (!is_loaded || !daemon->cycles.is_waiting)
        (void)snprintf(daemon->error, sizeof daemon->error, "%.*s", (int)error.len,
                       error.len > 0 ? (char *)error.ptr : "");
    buf_release(&error);
    if (is_loaded && !daemon->can_ship)
        daemon->can_ship = daemon->plan == NULL || name_predecessor(daemon);
    if (daemon->can_ship) {
        workers_start(daemon->workers);
        key_files_check(daemon->access, daemon->workers, daemon->key_problem);
        const char *advice = key_files_advise(daemon->access, daemon->workers);
        if (advice != daemon->key_advice && advice[0] != '\0')
            log_warn(daemon->log, "archive.key_misread", "help=\"%s\"", advice);
        daemon->key_advice = advice;
    }
    cycles_on_begun(lock_cycles(daemon), daemon->can_ship, now_ms());
    workers_unlock(daemon->workers);
}

/* Stores the marker that names the generation which a split continues. It precedes all objects of
 * the new generation, so no reader takes them for a separate store. */
static bool name_predecessor(struct daemon *daemon)
{
    struct storage *storage = storage_open(daemon->access);
    const bool is_named = storage_write_predecessor(storage, daemon->plan->next_generation,
                                                    daemon->plan->generation) == ERR_OK;
    if (!is_named)
        memcpy(daemon->error, storage->error, sizeof daemon->error);
    storage_close(storage);
    return is_named;
}

/* A node that the archive has proven to be of another store must not record its members there. */
static void tell_recorder(struct daemon *daemon, struct span members)
{
    const struct dispatch_bucket *first = &workers_lock(daemon->workers)->buckets[0];
    const uint64_t state = first->report.bucket.state;
    const bool ships = first->leads && (state == ARCHIVE_SHIPS || state == ARCHIVE_FORKED);
    workers_unlock(daemon->workers);
    recorder_tell(daemon->recorder, ships ? members : (struct span){0});
}

static void turn_lookout(struct daemon *daemon)
{
    struct buf ignored = {0};
    if (daemon->can_ship && daemon->plan == NULL && daemon->cycles.stop.phase == STOP_NOT_ASKED)
        lookout_turn(daemon->lookout, collect_reports(daemon, &ignored).stored_bytes);
    buf_release(&ignored);
}

static void *run_probe(void *ctx)
{
    struct probe *probe = ctx;
    struct buf generations = {0};
    const enum err err = storage_read_generations(probe->storage, &generations);
    probe->prefix = err != ERR_OK          ? ARCHIVE_PREFIX_UNKNOWN
                    : generations.len == 0 ? ARCHIVE_PREFIX_EMPTY
                                           : ARCHIVE_PREFIX_USED;
    const size_t count = BUF_COUNT(uint64_t, &generations);
    uint64_t recorded;
    if (probe->prefix == ARCHIVE_PREFIX_USED &&
        members_find_generation(probe->storage, BUF_ITEMS(uint64_t, &generations)[count - 1],
                                &recorded) == ERR_OK &&
        members_read(probe->storage, recorded, &probe->folder) != ERR_OK)
        members_folder_release(&probe->folder);
    buf_release(&generations);
    return NULL;
}

/* Waits up to PROBE_REPORT_S for the thread. Returns false if it still runs. */
static bool join_soon(pthread_t thread)
{
    struct timespec until;
    ASSERT(clock_gettime(CLOCK_REALTIME, &until) == 0);
    until.tv_sec += PROBE_REPORT_S;
    return pthread_timedjoin_np(thread, NULL, &until) == 0;
}

/* Runs `list` in a thread, because a listing may take all of archive.timeout_ms. Reports go on
 * meanwhile, or the supervisor would take this process for hung. */
/* Finds out whether the archive already has a store, for an empty node. */
static void probe_prefix(struct daemon *daemon)
{
    struct probe probe = {.storage = storage_open(daemon->access)};
    pthread_t thread;
    ASSERT(pthread_create(&thread, NULL, run_probe, &probe) == 0);
    while (!join_soon(thread)) {
        if (daemon->error[0] == '\0')
            (void)snprintf(daemon->error, sizeof daemon->error,
                           "still waiting for the listing of %.300s",
                           daemon->access->config->archive.url);
        (void)report(daemon, false);
    }
    memcpy(daemon->error, probe.storage->error, sizeof daemon->error);
    storage_close(probe.storage);
    daemon->members.len = 0;
    members_pack(&probe.folder.merged, &daemon->members);
    members_folder_release(&probe.folder);
    cycles_on_prefix(lock_cycles(daemon), probe.prefix, now_ms());
    workers_unlock(daemon->workers);
    (void)report(daemon, false);
}

/* Ends early for a signal, or to report what the workers have done. */
static void wait_until(struct daemon *daemon, int64_t until_ms)
{
    struct pollfd fds[] = {{daemon->signal_fd, POLLIN, 0}, {daemon->wake_fd, POLLIN, 0}};
    struct signalfd_siginfo signal;
    eventfd_t wakes;
    const int64_t from_ms = now_ms();
    const bool may_report = from_ms >= daemon->report_at_ms;
    if (!may_report && daemon->report_at_ms < until_ms)
        until_ms = daemon->report_at_ms;
    (void)poll(fds, may_report ? 2 : 1, until_ms > from_ms ? (int)(until_ms - from_ms) : 0);
    if (fds[0].revents != 0 && read(daemon->signal_fd, &signal, sizeof signal) > 0) {
        cycles_on_wake(lock_cycles(daemon), now_ms());
        workers_unlock(daemon->workers);
    } else if (fds[1].revents != 0 && eventfd_read(daemon->wake_fd, &wakes) == 0) {
        (void)report(daemon, false);
        daemon->report_at_ms = now_ms() + REPORT_MS_MIN;
    }
}

/* --- The supervisor --- */

static bool ask(struct daemon *daemon, enum msg_tag tag, struct msg *ret_answer)
{
    struct span refusal;
    return control_client_try(daemon->control, &(struct msg){.tag = tag}, ret_answer, &refusal);
}

/* Packs the reports of the buckets that the node leads. Returns their sum, with the first error. */
static struct shipper_report collect_reports(struct daemon *daemon, struct buf *buckets)
{
    struct shipper_report sum = {0};
    const struct dispatch *dispatch = workers_lock(daemon->workers);
    for (uint32_t i = 0; i < dispatch->count; i++) {
        struct shipper_report one = dispatch->buckets[i].report;
        if (!dispatch->buckets[i].leads)
            continue;
        one.bucket.bucket = i;
        rec_pack_shipped_bucket(buckets, &one.bucket);
        sum.stored_bytes += one.stored_bytes;
        if (sum.error[0] == '\0')
            memcpy(sum.error, one.error, sizeof sum.error);
    }
    workers_unlock(daemon->workers);
    return sum;
}

static void keep_damage(struct daemon *daemon, const struct shipper_report *report)
{
    if (report->damage_until_ms > daemon->damage_until_ms) {
        memcpy(daemon->damage, report->damage, sizeof daemon->damage);
        daemon->damage_until_ms = report->damage_until_ms;
    }
}

/* Packs what reading back has found. The sample is that of the first bucket with one. */
static void pack_checks(struct daemon *daemon, const struct peer_check *peer, struct buf *out)
{
    struct rec_archive_checks checks = {.peer_error = span_str(peer->error),
                                        .is_split = peer->is_split,
                                        .key_advice = span_str(daemon->key_advice)};
    lookout_get(daemon->lookout, &checks);
    char sample[OBJECT_NAME_SIZE];
    int64_t scrubbed_ms = INT64_MAX;
    const struct dispatch *dispatch = workers_lock(daemon->workers);
    for (uint32_t i = 0; i < dispatch->count; i++) {
        const struct shipper_report *one = &dispatch->buckets[i].report;
        keep_damage(daemon, one);
        if (!dispatch->buckets[i].leads)
            continue;
        scrubbed_ms = one->scrubbed_ms < scrubbed_ms ? one->scrubbed_ms : scrubbed_ms;
        if (checks.sample.len == 0 && one->sample.last != 0) {
            object_name_print(&one->sample, sample);
            checks.sample_bucket = i;
            checks.sample = span_str(sample);
        }
    }
    workers_unlock(daemon->workers);
    if (scrubbed_ms != 0 && scrubbed_ms != INT64_MAX)
        checks.scrubbed_ms = clock_wall_ms() - (uint64_t)(now_ms() - scrubbed_ms);
    if (now_ms() < daemon->damage_until_ms)
        checks.damage = span_str(daemon->damage);
    rec_pack_archive_checks(out, &checks);
}

/* Sends a report to the supervisor, and returns its archive_reply. Without one the process exits:
 * later answers would be out of step. */
static struct msg report(struct daemon *daemon, bool wants_points)
{
    struct buf buckets = {0};
    struct buf stats = {0};
    struct buf checks = {0};
    struct msg answer;
    struct span refusal;
    const struct shipper_report sum = collect_reports(daemon, &buckets);
    const char *error = daemon->error[0] != '\0' ? daemon->error : sum.error;
    if (error[0] == '\0')
        error = daemon->key_problem;
    char recorder_error[STORAGE_ERROR_SIZE];
    recorder_get_error(daemon->recorder, recorder_error);
    if (error[0] == '\0')
        error = recorder_error;
    const struct peer_check peer = peer_reader_state(daemon->peer_reader);
    pack_checks(daemon, &peer, &checks);
    log_trouble(daemon, error[0] != '\0' ? error : peer.error, buf_span(&buckets));
    log_damage(daemon);
    access_print_stats(daemon->access, &stats);
    buf_printf(&stats, "stored_bytes %" PRIu64 "\n", sum.stored_bytes);
    struct buf stop = {0};
    if (daemon->cycles.stop.phase != STOP_NOT_ASKED)
        rec_pack_archive_stop(&stop, &daemon->cycles.stop.status);
    const struct msg request = {
        .tag = TAG_archive_req,
        .u.archive_req = {.wants_points = wants_points,
                          .buckets = buf_span(&buckets),
                          .error = span_str(error),
                          .prefix = daemon->cycles.prefix,
                          .stats = buf_span(&stats),
                          .checks = buf_span(&checks),
                          .stop = buf_span(&stop),
                          .members = buf_span(&daemon->members),
                          .next_generation =
                              daemon->plan != NULL ? daemon->plan->next_generation : 0}};
    if (!control_client_try(daemon->control, &request, &answer, &refusal)) {
        log_error(daemon->log, "supervisor.lost", "error=\"%.*s\"", (int)refusal.len,
                  (const char *)refusal.ptr);
        _exit(EXIT_FAILURE);
    }
    buf_release(&buckets);
    buf_release(&stats);
    buf_release(&checks);
    buf_release(&stop);
    return answer;
}

static void log_trouble(struct daemon *daemon, const char *error, struct span buckets)
{
    const uint64_t at_ms = clock_monotonic_ms();
    struct rec_shipped_bucket bucket;
    uint64_t state = ARCHIVE_SHIPS;
    while (rec_next_shipped_bucket(&buckets, &bucket) == ERR_OK)
        state = max_u64(state, bucket.state);
    if (state != daemon->logged_state && archive_state_text(state) != NULL)
        log_error(daemon->log, "archive.diverged", "reason=\"%s\"", archive_state_text(state));
    daemon->logged_state = state;
    const bool is_due = daemon->logged_ms == 0 || at_ms - daemon->logged_ms >= LOG_AGAIN_MS;
    if (error[0] != '\0' && is_due) {
        log_warn(daemon->log, "archive.failed", "error=\"%s\"", error);
        daemon->logged_ms = at_ms;
        daemon->has_logged_failure = true;
    } else if (error[0] == '\0' && daemon->has_logged_failure) {
        log_info(daemon->log, "archive.recovered", NULL);
        daemon->has_logged_failure = false;
    }
}

/* Logs at most one line per interval, since many buckets may take turns in having the latest
 * damage. */
static void log_damage(struct daemon *daemon)
{
    const int64_t unit_ms = (int64_t)shipper_unit_ms(daemon->access->config->archive.interval_ms);
    if (strcmp(daemon->damage, daemon->logged_damage) == 0 ||
        now_ms() - daemon->damage_logged_ms < unit_ms)
        return;
    log_warn(daemon->log, "archive.damaged", "finding=\"%s\"", daemon->damage);
    memcpy(daemon->logged_damage, daemon->damage, sizeof daemon->damage);
    daemon->damage_logged_ms = now_ms();
}
