/* Shows the progress of a long command in one line on stderr, which is updated in place:
 *
 *   backup: 42 %, 1.2 of 2.8 GB, 83.0 MB/s, 19 s left
 *
 * Nothing is printed during the first second, or if stderr isn't a terminal. */
#pragma once

#include <stdint.h>

#define PROGRESS_LINE_LEN 128u

struct progress {
    const char *name;
    uint64_t done, total; /* bytes; total is 0 if unknown */
    uint64_t begun_ns, shown_ns;
    unsigned columns; /* the terminal's width; 0 without a terminal */
    bool is_shown;
};

/* `name` labels the line, such as "backup", and isn't copied. */
void progress_begin(struct progress *progress, const char *name, uint64_t bytes_total);
/* Adds to the completed bytes, and redraws the line at most five times per second. */
void progress_add(struct progress *progress, uint64_t bytes);
/* progress_add as a callback, whose `ctx` is a struct progress. */
void progress_told(void *ctx, uint64_t bytes);
/* Removes the line. Call it only on success, so that the line stays above an error message. */
void progress_end(struct progress *progress);

/* Formats the line for the elapsed time `passed_ns`, without a newline. */
void progress_print(const struct progress *progress, uint64_t passed_ns,
                    char line[static PROGRESS_LINE_LEN]);
