/* Starts webd when its port can be had, and again whenever it ends. The listening socket stays open
 * meanwhile: browsers wait instead of being refused. */
#include "supervisor/node/web.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/address.h"
#include "common/assert.h"
#include "supervisor/node/patience.h"

/* Pauses before a start, or between tries to get the port: twice as long after each process that
 * lived for less than LIVED_MS. */
#define PAUSE_MS_MIN 100u
#define PAUSE_MS_MAX 10000u
#define LIVED_MS     10000u
#define BACKLOG      64
/* With so many files and connections it may have reached its limit: then it waits for clients to
 * leave, or to be silent for so long that it ends their connections. */
#define FULL_FDS     40u
#define FULL_IDLE_MS 90000u

struct web {
    struct process_spec spec; /* input_fd: the listening socket; -1: the port isn't to be had yet */
    const char *address;
    struct process *process; /* NULL: none runs */
    uv_timer_t timer;
    const struct log *log;
    uint64_t pause_ms;
    struct web_state state;
    struct patience patience; /* it owes an accept to each connection */
    bool closed;
};

static int listen_on(const char *address);
static bool leaves_waiting(int fd);
static void try_to_listen(uv_timer_t *timer);
static void begin(struct web *web);
static void start(uv_timer_t *timer);
static void on_exit_of_web(void *ctx, const char *how, bool again);

struct web *web_open(uv_loop_t *loop, const char *address, const struct process_spec *spec,
                     const struct log *log)
{
    struct program program;
    if (address[0] == '\0')
        return NULL;
    if (process_find_program("sierradb-webd", "webd", &program) != ERR_OK) {
        log_warn(log, "web.missing", "reason=\"there is no program sierradb-webd\"");
        return NULL;
    }
    struct web *web = calloc(1, sizeof *web);
    ASSERT(web != NULL);
    web->spec = *spec;
    web->spec.program = program;
    web->address = address;
    web->log = log;
    web->pause_ms = PAUSE_MS_MIN;
    ASSERT(uv_timer_init(loop, &web->timer) == 0);
    web->timer.data = web;
    web->spec.input_fd = listen_on(address);
    if (web->spec.input_fd >= 0) {
        begin(web);
        return web;
    }
    log_warn(log, "web.no_port",
             "address=%s error=\"%s\" reason=\"the node runs without its web console until this "
             "address is free; another http.address brings it at once\"",
             address, strerror(errno));
    uv_timer_start(&web->timer, try_to_listen, web->pause_ms, 0);
    return web;
}

/* The last node's console may hold the port for a moment. Later tries are rare: who owns the port
 * and is started again should find it free. */
static void try_to_listen(uv_timer_t *timer)
{
    struct web *web = timer->data;
    web->spec.input_fd = listen_on(web->address);
    if (web->spec.input_fd >= 0) {
        web->pause_ms = PAUSE_MS_MIN;
        begin(web);
        return;
    }
    web->pause_ms = min_u64(2 * web->pause_ms, PAUSE_MS_MAX);
    uv_timer_start(&web->timer, try_to_listen, web->pause_ms, 0);
}

static void begin(struct web *web)
{
    log_info(web->log, "web.listening", "address=%s", web->address);
    start(&web->timer);
}

/* -1: errno says why. */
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
    struct web *web = timer->data;
    web->state.started_ms = uv_hrtime() / 1000000;
    web->process = process_start(timer->loop, &web->spec, on_exit_of_web, web, web->log);
    web->state.pid = web->process != NULL ? process_pid(web->process) : 0;
    if (web->process == NULL)
        uv_timer_start(&web->timer, start, PAUSE_MS_MAX, 0);
}

static void on_exit_of_web(void *ctx, const char *how, bool again)
{
    struct web *web = ctx;
    web->process = NULL;
    web->state.pid = 0;
    web->state.silent = false;
    patience_answer(&web->patience);
    if (web->closed)
        return;
    if (again) {
        log_info(web->log, "process.ended", "process=webd reason=\"its certificate was renewed\"");
        start(&web->timer);
        return;
    }
    uint64_t lived_ms = uv_hrtime() / 1000000 - web->state.started_ms;
    web->pause_ms = lived_ms >= LIVED_MS ? PAUSE_MS_MIN : min_u64(2 * web->pause_ms, PAUSE_MS_MAX);
    web->state.restarts++;
    log_warn(web->log, "process.ended", "process=webd how=\"%s\" after_ms=%lu again_in_ms=%lu", how,
             lived_ms, web->pause_ms);
    uv_timer_start(&web->timer, start, web->pause_ms, 0);
}

void web_look(struct web *web)
{
    struct activity activity;
    if (web == NULL || web->process == NULL || web->closed)
        return;
    if (leaves_waiting(web->spec.input_fd))
        patience_ask(&web->patience);
    else
        patience_answer(&web->patience);
    web->state.silent = patience_finds_silence(&web->patience);
    if (!web->patience.owes)
        return;
    int pid = web->state.pid;
    patience_look(&web->patience, usage_activity(pid, &activity) ? &activity : NULL);
    if (patience_is_over(&web->patience) &&
        (web->patience.idle_ms >= FULL_IDLE_MS || usage_of(pid).open_fds < FULL_FDS)) {
        log_error(web->log, "process.killed",
                  "process=webd reason=\"it hangs: it is idle and takes no connections\"");
        process_kill(web->process);
        patience_answer(&web->patience);
    }
}

/* Of a listening socket this is the number of connections that nobody has accepted. */
static bool leaves_waiting(int fd)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof info;
    return getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 && info.tcpi_unacked > 0;
}

void web_close(struct web *web)
{
    if (web == NULL || web->closed)
        return;
    web->closed = true;
    uv_timer_stop(&web->timer);
    if (web->spec.input_fd >= 0)
        close(web->spec.input_fd);
    if (web->process != NULL)
        process_kill(web->process);
}

bool web_has_ended(const struct web *web)
{
    return web == NULL || web->process == NULL;
}

bool web_state(const struct web *web, struct web_state *ret_state)
{
    if (web == NULL || web->closed || web->spec.input_fd < 0)
        return false;
    *ret_state = web->state;
    return true;
}
