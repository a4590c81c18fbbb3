/* Lets a command finish its step and report before SIGINT, SIGTERM or SIGHUP ends it. The signals
 * are blocked, so one that arrives stays pending until interrupt_allow. The process then ends by
 * that signal, which tells a shell to stop its script too. */
#pragma once

/* Blocks those of the signals that aren't ignored, in this thread and those that it starts. */
void interrupt_defer(void);
bool interrupt_is_pending(void);
/* Waits until a read of `fd` won't block. False: a signal is pending. */
bool interrupt_wait_for(int fd);
/* Doesn't return if a signal is pending. */
void interrupt_allow(void);
