/* What this process gets of the processors when others want them, too. */
#pragma once

/* It answers others and never works for long: what wakes it lets it run at once, whatever else the
 * machine does. Called before there are threads. Linux before 6.12 doesn't know the difference. */
void priority_prompt(void);
/* The calling thread gives way to others, for processor and disk, but never starves: it may hold a
 * lock of malloc or of the file system that they need. */
void priority_low_thread(void);
