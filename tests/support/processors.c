/* Loaded into netd (LD_PRELOAD), it says that the machine has as many processors as PROCESSORS
 * says. */
#include <stdlib.h>

unsigned uv_available_parallelism(void);

unsigned uv_available_parallelism(void)
{
    return (unsigned)strtoul(getenv("PROCESSORS"), NULL, 10);
}
