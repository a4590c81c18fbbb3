/* Check writes the place of each assertion that holds into a file and reads it again, only to say
 * where a test was when it crashed. In tests with millions of assertions that takes most of the
 * time. So only a test's first places are kept; a later crash is reported as "after" this file.
 * An assertion that fails still names its own place. The linker puts this in between (--wrap). */

#define MARKS_MAX 10000u

void __real__mark_point(const char *file, int line);
void __wrap__mark_point(const char *file, int line);

void __wrap__mark_point(const char *file, int line)
{
    static _Thread_local unsigned marks; /* each test is a process of its own */
    if (marks > MARKS_MAX)
        return;
    if (marks++ < MARKS_MAX)
        __real__mark_point(file, line);
    else
        __real__mark_point(__FILE__, __LINE__);
}
