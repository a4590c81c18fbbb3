/* Defers the signals that end a command. The kernel's set of pending signals is the only state. */
#include "supervisor/operator/interrupt.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <sys/signalfd.h>
#include <unistd.h>

static sigset_t ending_signals(void);

void interrupt_defer(void)
{
    const sigset_t signals = ending_signals();
    pthread_sigmask(SIG_BLOCK, &signals, NULL);
}

bool interrupt_is_pending(void)
{
    sigset_t pending;
    sigpending(&pending);
    return sigismember(&pending, SIGINT) || sigismember(&pending, SIGTERM) ||
           sigismember(&pending, SIGHUP);
}

bool interrupt_wait_for(int fd)
{
    const sigset_t signals = ending_signals();
    struct pollfd fds[] = {{.fd = fd, .events = POLLIN},
                           {.fd = signalfd(-1, &signals, SFD_CLOEXEC), .events = POLLIN}};
    while (poll(fds, 2, -1) < 0 && errno == EINTR)
        ;
    if (fds[1].fd >= 0)
        close(fds[1].fd);
    return !interrupt_is_pending();
}

void interrupt_allow(void)
{
    const sigset_t signals = ending_signals();
    pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
}

/* A blocked signal becomes pending even if it is ignored, as SIGHUP is under nohup. */
static sigset_t ending_signals(void)
{
    static const int numbers[] = {SIGINT, SIGTERM, SIGHUP};
    sigset_t signals;
    sigemptyset(&signals);
    for (unsigned i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        struct sigaction action;
        if (sigaction(numbers[i], NULL, &action) == 0 && action.sa_handler != SIG_IGN)
            sigaddset(&signals, numbers[i]);
    }
    return signals;
}
