/* Lets tests run a node's sandbox as on an older kernel. Preloaded, this library reports the
 * Landlock version in the file VERSION_FILE, and refuses a ruleset with rights that this version
 * doesn't know. The real kernel then enforces the ruleset that the node falls back to. */
#include <dlfcn.h>
#include <errno.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>

#ifndef VERSION_FILE
#define VERSION_FILE "/nowhere"
#endif

long syscall(long number, ...);

static long version;

__attribute__((constructor)) static void begin(void)
{
    FILE *file = fopen(VERSION_FILE, "r");
    if (file != NULL) {
        version = fgetc(file) - '0';
        fclose(file);
    }
}

/* `set` is a struct landlock_ruleset_attr: the bits for files, for the network, and for scopes. */
static bool knows(const uint64_t set[3])
{
    unsigned file_bits = version >= 5 ? 16 : version >= 3 ? 15 : version == 2 ? 14 : 13;
    return set[0] >> file_bits == 0 && (version >= 4 || set[1] == 0) &&
           (version >= 6 || set[2] == 0);
}

long syscall(long number, ...)
{
    long (*real)(long, ...);
    void *found = dlsym(RTLD_NEXT, "syscall");
    memcpy((void *)&real, (void *)&found, sizeof real);
    va_list list;
    va_start(list, number);
    const void *first = va_arg(list, const void *);
    long rest[5];
    for (unsigned i = 0; i < 5; i++)
        rest[i] = va_arg(list, long);
    va_end(list);
    if (number == SYS_landlock_create_ruleset && first == NULL)
        return version;
    if (number == SYS_landlock_create_ruleset && !knows(first)) {
        errno = EINVAL;
        return -1;
    }
    return real(number, first, rest[0], rest[1], rest[2], rest[3], rest[4]);
}
