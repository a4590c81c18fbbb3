/* The guarded `stdout` is a stream with its own write function, whose cookie is the exit status. */
#include "common/cli/output.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "common/assert.h"

static ssize_t write_or_exit(void *status, const char *bytes, size_t len);
static int close_or_exit(void *status);
static void report(void);

void output_guard(int status)
{
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) < 0)
            (void)open("/dev/null", fd == STDIN_FILENO ? O_WRONLY : O_RDONLY);
    }
    (void)signal(SIGXFSZ, SIG_IGN); /* A limit on the size of files is like a full disk. */
    const cookie_io_functions_t functions = {.write = write_or_exit, .close = close_or_exit};
    FILE *stream = fopencookie((void *)(intptr_t)status, "w", functions);
    ASSERT(stream != NULL);
    (void)setvbuf(stream, NULL, isatty(STDOUT_FILENO) ? _IOLBF : _IOFBF, 0);
    stdout = stream;
}

void output_close(void)
{
    (void)fclose(stdout);
}

bool output_write(struct span text)
{
    while (text.len > 0) {
        const ssize_t len = write(STDOUT_FILENO, text.ptr, text.len);
        if (len >= 0) {
            text = span_of(text.ptr + len, text.len - (size_t)len);
        } else if (errno == EAGAIN) { /* Another program has made the pipe non-blocking. */
            (void)poll(&(struct pollfd){.fd = STDOUT_FILENO, .events = POLLOUT}, 1, -1);
        } else if (errno != EINTR) {
            report();
            return false;
        }
    }
    return true;
}

static ssize_t write_or_exit(void *status, const char *bytes, size_t len)
{
    if (!output_write(span_of(bytes, len)))
        _exit((int)(intptr_t)status);
    return (ssize_t)len;
}

static int close_or_exit(void *status)
{
    if (close(STDOUT_FILENO) == 0 || errno == EINTR)
        return 0;
    report();
    _exit((int)(intptr_t)status);
}

static void report(void)
{
    if (errno != EPIPE)
        (void)fprintf(stderr,
                      "sierradb: standard output: %s. The output is incomplete, but any change "
                      "that the command has made stays\n",
                      strerror(errno));
}
