/* Each helper is a row of `rows`. webd's listening socket stays open between its processes, so
 * browsers wait instead of being refused. */
#include "supervisor/node/helpers.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/address.h"
#include "common/assert.h"
#include "supervisor/node/patience.h"

/* Pauses before a start, or between tries to get the port: twice as long after each process that
 * lived for less than LIVED_MS. */
#define PAUSE_MS_MIN  100u
#define PAUSE_MS_MAX  10000u
#define LIVED_MS      10000u
#define REPORT_MS_MAX 12000u
#define BACKLOG       64
/* A webd with this many open files may have reached its limit. It then rightly accepts nobody until
 * clients leave or time out, so it may be idle for FULL_IDLE_MS. */
#define FULL_FDS     40u
#define FULL_IDLE_MS 90000u

struct helper_row {
    const char *name;
    enum program_kind program;
    const char *missing_event; /* NULL: another row warns of this program */
    const char *again;         /* the reason to log when it asks for a restart */
    size_t setting;            /* the offset of a string in struct config; empty: not wanted */
    bool listens;              /* the setting is an address to listen on */
    bool gets_credentials;
    bool begins_closed;
    struct opener_paths (*files)(const struct config *config);
};

struct helper {
    const struct helper_row *row;
    struct process_spec spec; /* input_fd is the listening socket, or -1 until it is bound */
    const char *address;
    struct process *process; /* NULL: none runs */
    uv_timer_t timer;
    const struct log *log;
    uint64_t pause_ms;
    struct helper_state state;
    struct patience patience; /* tells whether the process hangs */
    uint64_t reported_ms;
    bool finishes, closed;
};

static struct opener_paths files_of_web(const struct config *config);
static int listen_on(const char *address);
static bool leaves_waiting(int fd);
static void try_to_listen(uv_timer_t *timer);
static void begin(struct helper *helper);
static void start(uv_timer_t *timer);
static void on_helper_exit(void *ctx, const char *how, bool again);

static const struct helper_row rows[HELPER_KINDS] = {
    [HELPER_WEB] = {.name = "webd",
                    .program = PROGRAM_WEBD,
                    .missing_event = "web.missing",
                    .again = "its certificate was renewed",
                    .setting = offsetof(struct config, http.address),
                    .listens = true,
                    .files = files_of_web},
    [HELPER_ARCHIVE] = {.name = "archived",
                        .program = PROGRAM_ARCHIVED,
                        .missing_event = "archive.missing",
                        .again = "it has a new directory",
                        .setting = offsetof(struct config, archive.url),
                        .gets_credentials = true,
                        .files = opener_paths_of_archive},
    [HELPER_STAGED_ARCHIVE] = {.name = "staged-archived",
                               .program = PROGRAM_ARCHIVED,
                               .again = "it has a new directory",
                               .setting = offsetof(struct config, archive.url),
                               .gets_credentials = true,
                               .begins_closed = true,
                               .files = opener_paths_of_archive},
};

struct helper *helper_open(uv_loop_t *loop, enum helper_kind kind, const struct config *config,
                           const struct process_spec *spec, struct launch *launch,
                           const struct log *log)
{
    const struct helper_row *row = &rows[kind];
    const char *address = *(char *const *)(const void *)((const char *)config + row->setting);
    const struct program program = launch->programs[row->program];
    if (address[0] == '\0')
        return NULL;
    if (program.path == NULL) {
        if (row->missing_event != NULL)
            log_warn(log, row->missing_event, "reason=\"there is no program sierradb-%s\"",
                     launch_program_name(row->program));
        return NULL;
    }
    struct helper *helper = calloc(1, sizeof *helper);
    ASSERT(helper != NULL);
    *helper = (struct helper){.row = row,
                              .spec = *spec,
                              .address = address,
                              .log = log,
                              .pause_ms = PAUSE_MS_MIN,
                              .state.name = row->name,
                              .closed = true};
    helper->spec.program = program;
    helper->spec.gets_credentials = row->gets_credentials;
    helper->spec.opens = row->files(config);
    helper->spec.opens.copies = launch->copies;
    ASSERT(uv_timer_init(loop, &helper->timer) == 0);
    helper->timer.data = helper;
    if (!row->listens) {
        if (!row->begins_closed)
            ASSERT(helper_begin(helper, config, (struct span){0}));
        return helper;
    }
    helper->closed = false;
    helper->spec.input_fd = ports_take(&launch->kept, address);
    if (helper->spec.input_fd < 0)
        helper->spec.input_fd = listen_on(address);
    if (helper->spec.input_fd >= 0) {
        begin(helper);
        return helper;
    }
    log_warn(log, "web.no_port",
             "address=%s error=\"%s\" reason=\"the node runs without its web console until this "
             "address is free; another http.address brings it at once\"",
             address, strerror(errno));
    uv_timer_start(&helper->timer, try_to_listen, helper->pause_ms, 0);
    return helper;
}

bool helper_begin(struct helper *helper, const struct config *config, struct span attached)
{
    if (helper == NULL)
        return true;
    ASSERT(helper->closed && helper->process == NULL && !helper->row->listens);
    if (helper->row->gets_credentials)
        helper->spec.config_fd = process_archived_config_fd(config, attached);
    if (helper->spec.config_fd < 0)
        return false;
    helper->closed = false;
    helper->pause_ms = PAUSE_MS_MIN;
    start(&helper->timer);
    return true;
}

static struct opener_paths files_of_web(const struct config *config)
{
    return opener_paths_of(config, false);
}

/* The previous node's console may hold the port for a moment. Later tries are rare, so that another
 * program that owns the port finds it free when it restarts. */
static void try_to_listen(uv_timer_t *timer)
{
    struct helper *helper = timer->data;
    helper->spec.input_fd = listen_on(helper->address);
    if (helper->spec.input_fd >= 0) {
        helper->pause_ms = PAUSE_MS_MIN;
        begin(helper);
        return;
    }
    helper->pause_ms = min_u64(2 * helper->pause_ms, PAUSE_MS_MAX);
    uv_timer_start(&helper->timer, try_to_listen, helper->pause_ms, 0);
}

static void begin(struct helper *helper)
{
    log_info(helper->log, "web.listening", "address=%s", helper->address);
    start(&helper->timer);
}

/* Returns the listening socket, or -1 with errno set. */
static int listen_on(const char *text)
{
    struct sockaddr_storage address;
    socklen_t len;
    ASSERT(address_parse(text, &address, &len)); /* config_finish has checked it */
    int fd = socket(address.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1;
    if (fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
        bind(fd, (const struct sockaddr *)&address, len) == 0 && listen(fd, BACKLOG) == 0)
        return fd;
    int error = errno;
    if (fd >= 0)
        close(fd);
    errno = error;
    return -1;
}

static void start(uv_timer_t *timer)
{
    struct helper *helper = timer->data;
    helper->state.started_ms = uv_hrtime() / 1000000;
    helper->process =
        process_start(timer->loop, &helper->spec, on_helper_exit, helper, helper->log);
    helper->state.pid = helper->process != NULL ? process_pid(helper->process) : 0;
    if (helper->process == NULL)
        uv_timer_start(&helper->timer, start, PAUSE_MS_MAX, 0);
}

static void on_helper_exit(void *ctx, const char *how, bool again)
{
    struct helper *helper = ctx;
    helper->process = NULL;
    helper->state.pid = 0;
    helper->state.silent = false;
    patience_answer(&helper->patience);
    if (helper->closed || (helper->finishes && !again))
        return;
    if (again) {
        log_info(helper->log, "process.ended", "process=%s reason=\"%s\"", helper->row->name,
                 helper->row->again);
        start(&helper->timer);
        return;
    }
    uint64_t lived_ms = uv_hrtime() / 1000000 - helper->state.started_ms;
    helper->pause_ms =
        lived_ms >= LIVED_MS ? PAUSE_MS_MIN : min_u64(2 * helper->pause_ms, PAUSE_MS_MAX);
    helper->state.restarts++;
    log_warn(helper->log, "process.ended", "process=%s how=\"%s\" after_ms=%lu again_in_ms=%lu",
             helper->row->name, how, lived_ms, helper->pause_ms);
    uv_timer_start(&helper->timer, start, helper->pause_ms, 0);
}

void helper_on_report(struct helper *helper)
{
    if (helper != NULL)
        helper->reported_ms = uv_hrtime() / 1000000;
}

static bool owes_something(const struct helper *helper)
{
    const uint64_t since_ms = max_u64(helper->reported_ms, helper->state.started_ms);
    return helper->row->listens ? leaves_waiting(helper->spec.input_fd)
                                : (uv_hrtime() / 1000000) - since_ms > REPORT_MS_MAX;
}

void helper_look(struct helper *helper)
{
    struct activity activity;
    if (helper == NULL || helper->process == NULL || helper->closed)
        return;
    if (owes_something(helper))
        patience_ask(&helper->patience);
    else
        patience_answer(&helper->patience);
    helper->state.silent = patience_finds_silence(&helper->patience);
    if (!helper->patience.owes)
        return;
    int pid = helper->state.pid;
    patience_look(&helper->patience, usage_activity(pid, &activity) ? &activity : NULL);
    if (patience_is_over(&helper->patience) &&
        (!helper->row->listens || helper->patience.idle_ms >= FULL_IDLE_MS ||
         usage_of(pid).open_fds < FULL_FDS)) {
        log_error(helper->log, "process.killed",
                  "process=%s reason=\"it hangs: it is idle and %s\"", helper->row->name,
                  helper->row->listens ? "takes no connections" : "doesn't report");
        process_kill(helper->process);
        patience_answer(&helper->patience);
    }
}

/* Whether connections wait to be accepted. For a listening socket, tcpi_unacked is their number. */
static bool leaves_waiting(int fd)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof info;
    return getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 && info.tcpi_unacked > 0;
}

void helper_wake(struct helper *helper)
{
    if (helper != NULL && helper->process != NULL)
        process_signal(helper->process, SIGURG);
}

void helper_finish(struct helper *helper)
{
    if (helper == NULL)
        return;
    helper->finishes = true;
    uv_timer_stop(&helper->timer);
    if (helper->process == NULL)
        start(&helper->timer);
    else
        helper_wake(helper);
}

void helper_keep_port(const struct helper *helper)
{
    if (helper != NULL && !helper->closed && helper->spec.input_fd > 0)
        ports_keep(helper->spec.input_fd);
}

void helper_close(struct helper *helper)
{
    if (helper == NULL || helper->closed)
        return;
    helper->closed = true;
    uv_timer_stop(&helper->timer);
    if (helper->spec.input_fd > 0)
        close(helper->spec.input_fd);
    if (helper->row->gets_credentials)
        close(helper->spec.config_fd);
    if (helper->process != NULL)
        process_kill(helper->process);
}

bool helper_has_ended(const struct helper *helper)
{
    return helper == NULL || helper->process == NULL;
}

bool helper_state(const struct helper *helper, struct helper_state *ret_state)
{
    if (helper == NULL || helper->closed || helper->spec.input_fd < 0)
        return false;
    *ret_state = helper->state;
    return true;
}
