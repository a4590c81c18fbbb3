/* Priorities of processes, by Linux's own calls: the C library of Debian 12 has none for slices. */
#include "common/priority.h"

#include <linux/ioprio.h>
#include <linux/sched.h>
#include <linux/sched/types.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The least that Linux takes. Beside a process that works 1.3 ms of each 31 ms, one append in 100
 * took 1.3 ms; with this it takes 0.6 ms, as on an idle machine. */
#define PROMPT_SLICE_NS 100000u
/* A tenth of the share of others. */
#define LOW_NICE 10

void priority_prompt(void)
{
    struct sched_attr attr = {.size = sizeof attr};
    if (syscall(SYS_sched_getattr, 0, &attr, sizeof attr, 0) != 0)
        return;
    attr.sched_runtime = PROMPT_SLICE_NS;
    syscall(SYS_sched_setattr, 0, &attr, 0);
}

void priority_low_thread(void)
{
    struct sched_attr attr = {
        .size = sizeof attr, .sched_policy = SCHED_BATCH, .sched_nice = LOW_NICE};
    syscall(SYS_sched_setattr, 0, &attr, 0);
    syscall(SYS_ioprio_set, IOPRIO_WHO_PROCESS, 0,
            IOPRIO_PRIO_VALUE(IOPRIO_CLASS_BE, IOPRIO_BE_NR - 1));
}
