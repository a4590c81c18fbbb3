/* Tunes malloc for a process that handles large events. */
#pragma once

/* malloc may keep this much free memory at the top of the heap. */
#define HEAP_SPARE_BYTES (16U << 20)

/* Small buffers reuse the heap's pages, and large ones go back to Linux when they are freed. Left
 * to itself, malloc either fetches new pages for every reply, or keeps room for several large
 * events in the heap of each thread. */
void heap_tune(void);
