/* Loaded into a program (LD_PRELOAD), it counts the calls that change files, and does harm at one
 * of them, which the environment names: FAULT_KILL_AT=N   the program is killed instead of its N-th
 * call FAULT_FULL_AT=N   from the N-th call on the disk is full FAULT_COUNT=FILE  how many calls
 * there were is written there at the end */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

static atomic_long calls;

static long at(const char *name)
{
    const char *text = getenv(name);
    return text != NULL ? strtol(text, NULL, 10) : 0;
}

/* True: the call fails. */
static bool meets_fault(bool needs_room)
{
    long number = ++calls, full = at("FAULT_FULL_AT");
    if (number == at("FAULT_KILL_AT"))
        kill(getpid(), SIGKILL);
    if (full == 0 || number < full || !needs_room)
        return false;
    errno = ENOSPC;
    return true;
}

/* Pipes and sockets are no files. */
static bool is_file(int fd)
{
    struct stat info;
    return fstat(fd, &info) == 0 && S_ISREG(info.st_mode);
}

#define WRAP(type, name, parameters, arguments, counts, needs_room)                                \
    type name parameters;                                                                          \
    type name parameters                                                                           \
    {                                                                                              \
        type(*real) parameters = (type(*) parameters)dlsym(RTLD_NEXT, #name);                      \
        return (counts) && meets_fault(needs_room) ? -1 : real arguments;                          \
    }

WRAP(ssize_t, write, (int fd, const void *from, size_t len), (fd, from, len), is_file(fd), true)
WRAP(ssize_t, pwrite64, (int fd, const void *from, size_t len, off_t offset),
     (fd, from, len, offset), true, true)
WRAP(ssize_t, pwritev64v2, (int fd, const struct iovec *parts, int count, off_t offset, int flags),
     (fd, parts, count, offset, flags), true, true)
WRAP(int, fallocate64, (int fd, int mode, off_t offset, off_t len), (fd, mode, offset, len), true,
     true)
WRAP(int, ftruncate64, (int fd, off_t size), (fd, size), true, false)
WRAP(int, fsync, (int fd), (fd), true, false)
WRAP(int, fdatasync, (int fd), (fd), true, false)
WRAP(int, mkdir, (const char *path, mode_t mode), (path, mode), true, true)
WRAP(int, mkdirat, (int dir, const char *path, mode_t mode), (dir, path, mode), true, true)
WRAP(int, link, (const char *from, const char *to), (from, to), true, true)
WRAP(int, rename, (const char *from, const char *to), (from, to), true, false)
WRAP(int, renameat, (int dir, const char *from, int to_dir, const char *to),
     (dir, from, to_dir, to), true, false)
WRAP(int, unlink, (const char *path), (path), true, false)
WRAP(int, unlinkat, (int dir, const char *path, int flags), (dir, path, flags), true, false)
WRAP(int, rmdir, (const char *path), (path), true, false)
WRAP(int, remove, (const char *path), (path), true, false)

static mode_t mode_of(int flags, va_list args)
{
    return (flags & O_CREAT) != 0 ? va_arg(args, mode_t) : 0;
}

int openat64(int dir, const char *path, int flags, ...)
{
    int (*real)(int, const char *, int, ...) =
        (int (*)(int, const char *, int, ...))dlsym(RTLD_NEXT, "openat64");
    va_list args;
    va_start(args, flags);
    mode_t mode = mode_of(flags, args);
    va_end(args);
    return (flags & O_CREAT) != 0 && meets_fault(true) ? -1 : real(dir, path, flags, mode);
}

int open64(const char *path, int flags, ...)
{
    va_list args;
    va_start(args, flags);
    mode_t mode = mode_of(flags, args);
    va_end(args);
    return openat64(AT_FDCWD, path, flags, mode);
}

__attribute__((destructor)) static void tell_count(void)
{
    const char *path = getenv("FAULT_COUNT");
    FILE *file = path != NULL ? fopen(path, "w") : NULL;
    if (file == NULL)
        return;
    fprintf(file, "%ld\n", (long)calls);
    fclose(file);
}
