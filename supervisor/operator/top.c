/* Shows the node's processes anew each second. */
#include "supervisor/operator/top.h"

#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <termios.h>
#include <unistd.h>

#include "common/cli/terminal.h"
#include "common/clock.h"
#include "common/histogram.h"
#include "common/json_line.h"
#include "supervisor/operator/answer_json.h"
#include "supervisor/operator/control_client.h"
#include "supervisor/operator/parked_notes.h"
#include "supervisor/operator/status.h"

#define CLEAR     "\033[2J"
#define HOME      "\033[H"
#define END_LINE  "\033[K\n"
#define END_FRAME "\033[J"
/* Uptime and the age of statistics are read from the clock one after the other. */
#define SAME_ANSWER_MS 50
/* A node that reloads closes the connection, and is back sooner than this. */
#define SILENT_MS_MAX 10000U

/* Takes one row of the terminal off a text of whole lines: a longer line goes on in the next. */
static struct span take_row(struct span *text, size_t columns)
{
    const uint8_t *newline = memchr(text->ptr, '\n', text->len);
    size_t len = min_u64((size_t)(newline - text->ptr), columns);
    while (len > 1 && (text->ptr[len] & 0xc0) == 0x80) /* within a character */
        len--;
    struct span row = span_of(text->ptr, len);
    len += text->ptr + len == newline;
    *text = span_of(text->ptr + len, text->len - len);
    return row;
}

/* Over what was there before, so that nothing flickers. */
static void draw(struct span text)
{
    struct winsize size;
    bool is_known = ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_row > 2;
    size_t rows = is_known ? size.ws_row : 24, columns = terminal_columns(STDOUT_FILENO);
    size_t lines = 0;
    for (struct span rest = text; rest.len > 0; lines++)
        take_row(&rest, columns);
    /* The cursor needs the last row, a mark the one above. */
    size_t shown = lines < rows ? lines : rows - 2;
    printf(HOME);
    for (size_t row = 0; row < shown; row++) {
        struct span line = take_row(&text, columns);
        /* In a full row the cursor stays on the last character, and END_LINE would erase that. */
        printf("%.*s%s", (int)line.len, (const char *)line.ptr,
               line.len < columns ? END_LINE : "\n");
    }
    if (shown < lines)
        printf("(a higher terminal shows %zu lines more)" END_LINE, lines - shown);
    printf(END_FRAME);
}

/* Waits a second, or until a key is pressed; true: it was q. Only for this time keys come without
 * Enter, and a signal that ends the command waits: it leaves the terminal as it was. */
static bool wait_for_q(const sigset_t *ends)
{
    struct termios usual, direct;
    sigset_t before;
    char key = 0;
    if (tcgetpgrp(STDIN_FILENO) != getpgrp() || tcgetattr(STDIN_FILENO, &usual) != 0) {
        sleep(1);
        return false;
    }
    pthread_sigmask(SIG_BLOCK, ends, &before);
    direct = usual;
    direct.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
    tcsetattr(STDIN_FILENO, TCSANOW, &direct);
    struct pollfd fds[] = {{.fd = STDIN_FILENO, .events = POLLIN},
                           {.fd = signalfd(-1, ends, SFD_CLOEXEC), .events = POLLIN}};
    if (poll(fds, 2, 1000) > 0 && (fds[0].revents & POLLIN) != 0 &&
        read(STDIN_FILENO, &key, 1) != 1)
        key = 0;
    tcsetattr(STDIN_FILENO, TCSANOW, &usual);
    if (fds[1].fd >= 0)
        close(fds[1].fd);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return key == 'q';
}

/* The signals that end or stop the command. Only the calling thread gets them. */
static enum err open_client(const struct config *config, sigset_t *ret_ends,
                            struct control_client **ret_client)
{
    static const int numbers[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP};
    sigset_t before;
    sigemptyset(ret_ends);
    for (unsigned i = 0; i < sizeof numbers / sizeof *numbers; i++)
        sigaddset(ret_ends, numbers[i]);
    pthread_sigmask(SIG_BLOCK, ret_ends, &before); /* the client's threads are like this one */
    enum err err = control_client_open(config, ret_client);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return err;
}

/* Of what came since the last look, 99 of 100 took so many microseconds at most; 0: nothing came.
 * The texts: as histogram_print wrote them. */
static json_int_t find_p99(const char *now, const char *before)
{
    uint64_t counts[HISTOGRAM_BOUNDS + 1], all = 0, sum = 0;
    for (unsigned i = 0; i <= HISTOGRAM_BOUNDS; i++) {
        char *now_end, *before_end;
        uint64_t count = strtoull(now, &now_end, 10), old = strtoull(before, &before_end, 10);
        counts[i] = count - min_u64(count, old);
        all += counts[i];
        now = now_end;
        before = before_end;
    }
    for (unsigned i = 0; i < HISTOGRAM_BOUNDS; i++) {
        sum += counts[i];
        if (sum > 0 && sum * 100 >= all * 99)
            return (json_int_t)histogram_bounds_ns[i] / 1000;
    }
    return all > 0 ? 2 * (json_int_t)histogram_bounds_ns[HISTOGRAM_BOUNDS - 1] / 1000 : 0;
}

/* When it sent its statistics, in its own uptime. */
static json_int_t told_ms(const json_t *process)
{
    return json_integer_value(json_object_get(process, "uptime_ms")) -
           json_integer_value(json_object_get(process, "stats_age_ms"));
}

/* Without an earlier look at the process there is no interval, and so no value. Where it hasn't
 * been asked since that look, what was known stays. */
static void add_p99(json_t *process, const json_t *before, const char *stat, const char *name)
{
    const char *now = json_string_value(json_object_get(json_object_get(process, "stats"), stat));
    const char *old = json_string_value(json_object_get(json_object_get(before, "stats"), stat));
    if (now == NULL)
        return;
    json_int_t us = old != NULL ? find_p99(now, old) : 0;
    if (us == 0 && old != NULL && llabs(told_ms(process) - told_ms(before)) < SAME_ANSWER_MS)
        us = json_integer_value(json_object_get(before, name));
    json_object_set_new(process, name, json_integer(us));
}

/* The same run of the same process; NULL: there was none. Buckets come and go, and others move. */
static const json_t *find_before(const json_t *process, const json_t *old)
{
    for (size_t i = 0; i < json_array_size(old); i++) {
        const json_t *its = json_array_get(old, i);
        if (json_equal(json_object_get(its, "boot"), json_object_get(process, "boot")))
            return its;
    }
    return NULL;
}

/* *before: the last answer, which this one replaces. */
static void compare(json_t *status, json_t **before)
{
    json_t *processes = json_object_get(status, "processes");
    for (size_t i = 0; i < json_array_size(processes); i++) {
        json_t *process = json_array_get(processes, i);
        const json_t *old = find_before(process, json_object_get(*before, "processes"));
        add_p99(process, old, "commit_us", "commit_p99_us");
        add_p99(process, old, "fsync_us", "fsync_p99_us");
    }
    json_decref(*before);
    *before = json_incref(status);
}

/* False: the node hasn't answered for SILENT_MS_MAX since *shown_ms, as stderr says. */
static bool show(const struct options *options, struct control_client *client, json_t **before,
                 uint64_t *shown_ms)
{
    struct msg answer;
    struct span why;
    struct buf table = {0};
    if (!control_client_try(client, &(struct msg){.tag = TAG_status_req}, &answer, &why)) {
        if (clock_monotonic_ms() - *shown_ms >= SILENT_MS_MAX) {
            fprintf(stderr, "sierradb: %.*s\n", (int)why.len, (const char *)why.ptr);
            return false;
        }
        (void)control_client_redial(client);
        return true;
    }
    *shown_ms = clock_monotonic_ms();
    json_t *status = status_json(&answer.u.status_reply);
    parked_notes_set_own(status, &answer.u.status_reply);
    compare(status, before);
    if (options_get(options, "json") != NULL) {
        json_line_print(json_incref(status));
    } else {
        status_print(status, terminal_columns(STDOUT_FILENO), &table);
        if (isatty(STDOUT_FILENO))
            draw(buf_span(&table));
        else
            printf("%.*s\n", (int)table.len, (char *)table.ptr);
    }
    fflush(stdout);
    buf_release(&table);
    json_decref(status);
    return true;
}

int top_run(const struct options *options)
{
    struct config config;
    struct control_client *client;
    json_t *before = NULL;
    sigset_t ends;
    if (options_load_config(options, &config) != ERR_OK ||
        open_client(&config, &ends, &client) != ERR_OK) {
        config_release(&config);
        return EXIT_FAILURE;
    }
    bool draws = isatty(STDOUT_FILENO) && options_get(options, "json") == NULL, ended = false;
    if (draws)
        printf(CLEAR);
    uint64_t shown_ms = clock_monotonic_ms();
    while (!ended && show(options, client, &before, &shown_ms)) {
        if (draws)
            ended = wait_for_q(&ends);
        else
            sleep(1);
    }
    json_decref(before);
    control_client_close(client);
    config_release(&config);
    return ended ? EXIT_SUCCESS : EXIT_FAILURE;
}
