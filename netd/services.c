/* What services.h declares. */
#include "netd/services.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#include "common/assert.h"

uint64_t services_now_ms(const struct services *services)
{
    return uv_now(services->loop);
}

const uint8_t *services_random(struct services *services, size_t len)
{
    ASSERT(len <= sizeof services->random);
    if (services->random_left < len) {
        for (size_t got = 0; got < sizeof services->random;) {
            ssize_t n = getrandom(services->random + got, sizeof services->random - got, 0);
            ASSERT(n > 0 || errno == EINTR);
            got += n > 0 ? (size_t)n : 0;
        }
        services->random_left = sizeof services->random;
    }
    services->random_left -= len;
    return services->random + services->random_left;
}

uint64_t services_memory_bytes(void)
{
    char text[64] = {0};
    int fd = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return 0;
    ssize_t len = read(fd, text, sizeof text - 1);
    close(fd);
    char *at = len > 0 ? strchr(text, ' ') : NULL;
    if (at == NULL)
        return 0;
    const uint64_t resident = strtoull(at, &at, 10), shared = strtoull(at, NULL, 10);
    return (resident - min_u64(shared, resident)) * (uint64_t)sysconf(_SC_PAGESIZE);
}
