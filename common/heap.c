/* Fixes two thresholds of glibc's malloc, which would otherwise adapt by themselves. Blocks from
 * MAPPED_BYTES_MIN on get their own mapping, and so return to the system when freed. */
#include "common/heap.h"

#include <malloc.h>

#define MAPPED_BYTES_MIN (4U << 20)

void heap_tune(void)
{
    (void)mallopt(M_MMAP_THRESHOLD, MAPPED_BYTES_MIN);
    (void)mallopt(M_TRIM_THRESHOLD, HEAP_SPARE_BYTES);
}
