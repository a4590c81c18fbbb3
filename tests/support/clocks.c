/* Loaded into a node's processes (LD_PRELOAD), this library shifts their wall clock and their
 * monotonic clock, each by an offset that a test can change at any time. The offsets are in the
 * file that the variable CLOCKS names, which clocks.py writes. The file is mapped at the start,
 * because the process's sandbox forbids opening it later. */
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_S 1000000000

struct offsets {
    int64_t wall_ns, monotonic_ns;
};

static const volatile struct offsets *offsets;
static typeof(clock_gettime) *next_gettime;
static typeof(pthread_cond_clockwait) *next_clockwait;

__attribute__((constructor)) static void load(void)
{
    const char *path = getenv("CLOCKS");
    const int fd = path == NULL ? -1 : open(path, O_RDONLY | O_CLOEXEC);
    void *mapped = mmap(NULL, sizeof *offsets, PROT_READ, MAP_SHARED, fd, 0);

    if (mapped == MAP_FAILED)
        abort();
    close(fd);
    offsets = mapped;
    next_clockwait = (typeof(next_clockwait))dlsym(RTLD_NEXT, "pthread_cond_clockwait");
    next_gettime = (typeof(next_gettime))dlsym(RTLD_NEXT, "clock_gettime");
}

static int64_t offset_ns(clockid_t clock)
{
    switch (clock) {
    case CLOCK_REALTIME:
    case CLOCK_REALTIME_COARSE:
        return offsets->wall_ns;
    case CLOCK_MONOTONIC:
    case CLOCK_MONOTONIC_COARSE:
    case CLOCK_MONOTONIC_RAW:
    case CLOCK_BOOTTIME:
        return offsets->monotonic_ns;
    default:
        return 0;
    }
}

static struct timespec moved(struct timespec from, int64_t by_ns)
{
    const int64_t ns = from.tv_nsec + (by_ns % NS_PER_S) + NS_PER_S;

    return (struct timespec){.tv_sec = from.tv_sec + (by_ns / NS_PER_S) + (ns / NS_PER_S) - 1,
                             .tv_nsec = ns % NS_PER_S};
}

/* The names of the parameters in libc's headers are reserved. */
/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t clock, struct timespec *now)
{
    if (next_gettime == NULL) /* a sanitizer asks before the constructor has run */
        return (int)syscall(SYS_clock_gettime, clock, now);
    const int result = next_gettime(clock, now);
    if (result == 0)
        *now = moved(*now, offset_ns(clock));
    return result;
}

time_t time(time_t *out)
{
    struct timespec now = {0};

    clock_gettime(CLOCK_REALTIME, &now);
    if (out != NULL)
        *out = now.tv_sec;
    return now.tv_sec;
}

int gettimeofday(struct timeval *out, void *zone)
{
    struct timespec now = {0};

    (void)zone;
    clock_gettime(CLOCK_REALTIME, &now);
    *out = (struct timeval){.tv_sec = now.tv_sec, .tv_usec = now.tv_nsec / 1000};
    return 0;
}

/* The kernel judges a deadline by its own clock. */
int pthread_cond_clockwait(pthread_cond_t *condition, pthread_mutex_t *mutex, clockid_t clock,
                           const struct timespec *until)
{
    const struct timespec real = moved(*until, -offset_ns(clock));

    return next_clockwait(condition, mutex, clock, &real);
}

/* A condition variable doesn't tell its clock, so this takes the one nearer to the deadline. */
int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex,
                           const struct timespec *until)
{
    struct timespec wall = {0};
    struct timespec monotonic = {0};

    clock_gettime(CLOCK_REALTIME, &wall);
    clock_gettime(CLOCK_MONOTONIC, &monotonic);
    const int is_wall = labs(until->tv_sec - wall.tv_sec) < labs(until->tv_sec - monotonic.tv_sec);
    return pthread_cond_clockwait(condition, mutex, is_wall ? CLOCK_REALTIME : CLOCK_MONOTONIC,
                                  until);
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */
