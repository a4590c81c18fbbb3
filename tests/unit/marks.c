/* Speeds up the unit tests. The Check framework writes the place of each assertion that holds to a
 * file, to say after which one a test crashed. With millions of them, that takes longer than the
 * tests. The linker (--wrap) sends these calls here, and only a thread's first ones and a sample of
 * the others go on to Check. */

#define MARKS_FIRST 1000U
#define MARKS_EVERY 1000U

void check_mark_point(const char *file, int line) __asm__("__real__mark_point");
void sample_mark_point(const char *file, int line) __asm__("__wrap__mark_point");

void sample_mark_point(const char *file, int line)
{
    static _Thread_local unsigned long count;
    count++;
    if (count <= MARKS_FIRST || count % MARKS_EVERY == 0)
        check_mark_point(file, line);
}
