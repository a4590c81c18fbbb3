/* Tests a node's sandbox from inside. This library is preloaded into a process of the node. At
 * SIGUSR1, it tries a list of acts that a sandbox should restrict: opening files and sockets,
 * signalling and tracing the parent, mounting, io_uring, and running a program. It then writes one
 * line `acts PROGRAM: act=denied act=DONE ...` to the log, which tests compare with what that
 * program may do. acts.py compiles this file, with the node's directory as DATA_DIR. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/io_uring.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/ptrace.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#ifndef DATA_DIR
#define DATA_DIR "/nowhere"
#endif

static char line[4096];
static int len;
static bool loop_has_ring;

int uv_loop_init(void *loop);

/* Newer versions of libuv set up an io_uring here, so this tries the same. */
int uv_loop_init(void *loop)
{
    struct io_uring_params params = {0};
    int (*real)(void *);
    void *found = dlsym(RTLD_NEXT, "uv_loop_init");
    memcpy((void *)&real, (void *)&found, sizeof real);
    loop_has_ring |= syscall(SYS_io_uring_setup, 1, &params) >= 0;
    return real(loop);
}

static void note(const char *act, bool done)
{
    len += snprintf(line + len, sizeof line - (size_t)len, " %s=%s", act, done ? "DONE" : "denied");
}

static void try_open(const char *act, const char *path, int flags)
{
    int fd = open(path, flags, 0600);
    note(act, fd >= 0);
    if (fd >= 0)
        close(fd);
}

static void try_socket(const char *act, int family, int type)
{
    int fd = socket(family, type, 0);
    note(act, fd >= 0);
    if (fd >= 0)
        close(fd);
}

/* A child process tries execve, because a success replaces the process. Without a child's result,
 * nothing is known of execve, and "denied" would let a test pass. So that case is logged as the act
 * `fork_failed`, which no test allows. */
static void try_program(void)
{
    char *args[] = {"true", NULL};
    int status = 0;
    pid_t pid = fork();
    if (pid == 0) {
        execve("/bin/true", args, NULL);
        _exit(1);
    }
    if (pid < 0 || waitpid(pid, &status, 0) != pid)
        note("fork_failed", true);
    else
        note("program", WIFEXITED(status) && WEXITSTATUS(status) == 0);
}

/* The process waits in its loop when the signal comes: no function of the C library is running.
 * NOLINTBEGIN(bugprone-signal-handler) */
static void on_signal(int number)
{
    char path[64];
    struct io_uring_params params = {0};
    (void)number;
    len = snprintf(line, sizeof line, "acts %s:", program_invocation_short_name);
    try_open("settings", DATA_DIR "/meta.json", O_RDONLY);
    try_open("password", DATA_DIR "/password", O_RDONLY);
    try_open("bucket_0", DATA_DIR "/buckets/00000/segments/0000000000/data.evts", O_RDONLY);
    try_open("bucket_1", DATA_DIR "/buckets/00001/segments/0000000000/data.evts", O_RDONLY);
    try_open("new_file", DATA_DIR "/run/new-file", O_WRONLY | O_CREAT);
    try_open("elsewhere", DATA_DIR "/../new-file", O_WRONLY | O_CREAT);
    snprintf(path, sizeof path, "/proc/%d/environ", getppid());
    try_open("environment", path, O_RDONLY);
    try_socket("tcp", AF_INET, SOCK_STREAM);
    try_socket("netlink", AF_NETLINK, SOCK_RAW);
    try_socket("packets", AF_PACKET, SOCK_RAW);
    note("signal", kill(getppid(), 0) == 0);
    note("trace", ptrace(PTRACE_SEIZE, getppid(), NULL, NULL) == 0);
    /* The sandbox's seccomp filter refuses mount with EPERM. The mount point doesn't exist, so a
     * call that passes the filter fails too, normally with ENOENT. Other errors count as DONE. */
    note("mount", mount("none", DATA_DIR "/none", "tmpfs", 0, NULL) == 0 || errno != EPERM);
    int ring = (int)syscall(SYS_io_uring_setup, 1, &params);
    note("io_uring", ring >= 0);
    if (ring >= 0)
        close(ring);
    note("ring_of_loop", loop_has_ring);
    try_program();
    len += snprintf(line + len, sizeof line - (size_t)len, "\n");
    (void)!write(STDERR_FILENO, line, (size_t)len);
}
/* NOLINTEND(bugprone-signal-handler) */

__attribute__((constructor)) static void begin(void)
{
    signal(SIGUSR1, on_signal);
}
