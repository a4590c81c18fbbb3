/* Implements struct netd_env with libuv and Linux. */
#include "netd/env/posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/bytes.h"
#include "common/clock.h"

static uint64_t now_ms(struct netd_env *env)
{
    return uv_now(((struct netd_env_posix *)env)->loop);
}

static uint64_t now_ns(struct netd_env *)
{
    return uv_hrtime();
}

static uint64_t wall_ns(struct netd_env *)
{
    return clock_wall_ns();
}

static void fill_random(struct netd_env *, void *to, size_t len)
{
    for (size_t got = 0; got < len;) {
        const ssize_t n = getrandom((uint8_t *)to + got, len - got, 0);
        ASSERT(n > 0 || errno == EINTR);
        got += n > 0 ? (size_t)n : 0;
    }
}

/* The second and third fields of statm count the resident and the shared pages. */
static uint64_t memory_bytes(struct netd_env *)
{
    char text[64] = {0};
    const int fd = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return 0;
    const ssize_t len = read(fd, text, sizeof text - 1);
    close(fd);
    char *at = len > 0 ? strchr(text, ' ') : NULL;
    if (at == NULL)
        return 0;
    const uint64_t resident = strtoull(at, &at, 10), shared = strtoull(at, NULL, 10);
    return (resident - min_u64(shared, resident)) * (uint64_t)sysconf(_SC_PAGESIZE);
}

static const struct netd_env_ops posix_ops = {.now_ms = now_ms,
                                              .now_ns = now_ns,
                                              .wall_ns = wall_ns,
                                              .random = fill_random,
                                              .memory_bytes = memory_bytes};

void netd_env_posix_init(struct netd_env_posix *posix, uv_loop_t *loop)
{
    *posix = (struct netd_env_posix){.env = {.ops = &posix_ops,
                                             .process_id = getpid(),
                                             .processors = uv_available_parallelism()},
                                     .loop = loop};
}

uv_loop_t *netd_env_loop(struct netd_env *env)
{
    ASSERT(env->ops == &posix_ops);
    return ((struct netd_env_posix *)env)->loop;
}
