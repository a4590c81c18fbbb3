/* Preloaded into the nodes of tests/bench/scale, which runs many nodes on one machine by giving
 * each a small share of a CPU. This library slows their clocks and epoll timeouts by the same
 * factor, so that each node seems to have a whole CPU. It also gives each sync a least duration,
 * and counts the syncs, and what netd, a node's network process, writes to other nodes. Replies to
 * clients use other calls than write, so they aren't counted. Settings and counts are in `page`,
 * which is memory shared with the benchmark. Clocks are slow from its slow_from_ns on, unless that
 * is 0, and wall_ahead_ns is the wall clock's lead over the monotonic one. */
#undef _FILE_OFFSET_BITS
#include <dlfcn.h>
#include <errno.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/uio.h>
#include <time.h>

#include "tests/bench/scale/page.h"

#define NS_PER_S       1000000000U
#define TIMEOUT_MS_MAX 1000000
/* A write of at most so many bytes only wakes a thread, and isn't counted. */
#define EVENTFD_BYTES 8

/* The C library's function of that name. */
#define REAL(name)                                                                                 \
    ({                                                                                             \
        static __typeof__(name) *real;                                                             \
        real != NULL ? real : (real = (__typeof__(name) *)dlsym(RTLD_NEXT, #name));                \
    })

static struct page *page;
static bool is_netd;

__attribute__((constructor)) static void begin(void)
{
    page = page_map();
    is_netd = strstr(program_invocation_name, "netd") != NULL;
}

static struct timespec timespec_of(uint64_t ns)
{
    return (struct timespec){.tv_sec = (time_t)(ns / NS_PER_S), .tv_nsec = (long)(ns % NS_PER_S)};
}

static uint64_t real_ns(void)
{
    struct timespec now;
    REAL(clock_gettime)(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

static uint64_t slowness(void)
{
    return page->slow_from_ns != 0 ? page->slow : 1;
}

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
    const bool is_wall = clock_id == CLOCK_REALTIME || clock_id == CLOCK_REALTIME_COARSE;
    if (page == NULL ||
        !(is_wall || clock_id == CLOCK_MONOTONIC || clock_id == CLOCK_MONOTONIC_COARSE))
        return REAL(clock_gettime)(clock_id, tp);
    const uint64_t from_ns = page->slow_from_ns;
    uint64_t ns = real_ns();
    if (from_ns != 0 && ns > from_ns)
        ns = from_ns + (ns - from_ns) / page->slow;
    *tp = timespec_of(is_wall ? ns + page->wall_ahead_ns : ns);
    return 0;
}

int epoll_pwait(int epfd, struct epoll_event *events, int maxevents, int timeout,
                const sigset_t *ss)
{
    const bool is_timed = timeout > 0 && timeout < TIMEOUT_MS_MAX;
    return REAL(epoll_pwait)(epfd, events, maxevents,
                             is_timed ? timeout * (int)slowness() : timeout, ss);
}

int epoll_wait(int epfd, struct epoll_event *events, int maxevents, int timeout)
{
    return epoll_pwait(epfd, events, maxevents, timeout, NULL);
}

ssize_t write(int fd, const void *buf, size_t n)
{
    const ssize_t written = REAL(write)(fd, buf, n);
    if (is_netd && fd > STDERR_FILENO && written > EVENTFD_BYTES) {
        page->frames++;
        page->bytes += (uint64_t)written;
    }
    return written;
}

static void end_sync(uint64_t began_ns)
{
    const uint64_t end_ns = began_ns + page->sync_ns * slowness();
    const struct timespec end = timespec_of(end_ns);
    const int error = errno;
    page->syncs++;
    if (real_ns() < end_ns)
        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL);
    errno = error;
}

ssize_t pwritev64v2(int fd, const struct iovec *iodev, int count, off64_t offset, int flags)
{
    const uint64_t began_ns = real_ns();
    const ssize_t written = REAL(pwritev64v2)(fd, iodev, count, offset, flags);
    if ((flags & RWF_DSYNC) != 0)
        end_sync(began_ns);
    return written;
}

int fdatasync(int fildes)
{
    const uint64_t began_ns = real_ns();
    const int result = REAL(fdatasync)(fildes);
    end_sync(began_ns);
    return result;
}
