/* Loaded into netd (LD_PRELOAD), this library replaces libuv's count of CPUs by the variable
 * PROCESSORS. Tests thus get the threads that netd would start on a machine of that size. */
#include <stdlib.h>

unsigned uv_available_parallelism(void);

unsigned uv_available_parallelism(void)
{
    return (unsigned)strtoul(getenv("PROCESSORS"), NULL, 10);
}
