/* How far long work has come, in one line of the terminal that is written anew:
 *
 *   backup: 42 %, 1.2 of 2.8 GB, 83.0 MB/s, 19 s left
 *
 * Where stderr is no terminal, and before the first second is over, nothing is printed. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#define PROGRESS_LINE_LEN 128u

struct progress {
    const char *name;
    uint64_t done, total; /* bytes; total 0: nobody knows it */
    uint64_t begun_ns, shown_ns;
    unsigned columns; /* of the terminal; 0: there is none */
    bool is_shown;
};

/* name: of the work, as "backup"; borrowed. */
void progress_begin(struct progress *progress, const char *name, uint64_t bytes_total);
/* So many more bytes are done. */
void progress_add(struct progress *progress, uint64_t bytes);
/* The same, for what only tells how many; ctx: a struct progress. */
void progress_told(void *ctx, uint64_t bytes);
/* All went well: removes the line. After a failure, leave it: it stands above the error. */
void progress_end(struct progress *progress);

/* The line, without a newline. */
void progress_print(const struct progress *progress, uint64_t passed_ns,
                    char line[static PROGRESS_LINE_LEN]);
