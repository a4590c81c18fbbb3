/* A resolver for the conformance suite, which LD_PRELOAD puts before the C library's. The name
 * "several.test" has the addresses 127.0.0.21 and 127.0.0.1, and the lookup of "silent.test" never
 * ends. */
#include <dlfcn.h>
#include <netdb.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                struct addrinfo **found)
{
    __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    while (name && strcmp(name, "silent.test") == 0)
        pause();
    if (!name || strcmp(name, "several.test") != 0)
        return real(name, service, hints, found);
    struct addrinfo numeric = {.ai_socktype = SOCK_STREAM};
    int error = real("127.0.0.21", service, &numeric, found);
    return error ? error : real("127.0.0.1", service, &numeric, &(*found)->ai_next);
}
