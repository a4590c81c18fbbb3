/* Linked only into the instrumented programs of deploy/profile.sh, so that they can write their
 * profiles. A node's processes end with _exit, which skips that step, and their sandbox forbids the
 * profiles' files. The linker's --wrap sends their calls here. */
#include <errno.h>
#include <stdarg.h>
#include <sys/syscall.h>

#define SYSCALL_ARGUMENTS 6

void write_profile(void) __asm__("__gcov_dump");
_Noreturn void real_exit(int status) __asm__("__real__exit");
_Noreturn void exit_with_profile(int status) __asm__("__wrap__exit");
long real_syscall(long number, ...) __asm__("__real_syscall");
long syscall_without_landlock(long number, ...) __asm__("__wrap_syscall");

_Noreturn void exit_with_profile(int status)
{
    write_profile();
    real_exit(status);
}

long syscall_without_landlock(long number, ...)
{
    if (number == SYS_landlock_create_ruleset) {
        errno = ENOSYS;
        return -1;
    }
    long words[SYSCALL_ARGUMENTS];
    va_list list;
    va_start(list, number);
    for (int i = 0; i < SYSCALL_ARGUMENTS; i++)
        words[i] = va_arg(list, long);
    va_end(list);
    return real_syscall(number, words[0], words[1], words[2], words[3], words[4], words[5]);
}
