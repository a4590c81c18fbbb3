/* Draws the line of progress. The cursor waits in the line below, so that an error that is printed
 * meanwhile gets a line of its own. */
#include "common/cli/progress.h"

#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "common/cli/terminal.h"

#define NS_PER_S       1000000000ull
#define FIRST_AFTER_NS NS_PER_S /* short work needs none, and the first rates say little */
#define SHOWN_EACH_NS  (NS_PER_S / 5)

#define LINE_UP  "\033[A\r"
#define END_LINE "\033[K"

#define LEFT_LEN 40u

struct unit {
    double bytes;
    const char *name;
};

static uint64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

void progress_begin(struct progress *progress, const char *name, uint64_t bytes_total)
{
    *progress = (struct progress){
        .name = name,
        .total = bytes_total,
        .begun_ns = now_ns(),
        .columns = terminal_columns(STDERR_FILENO),
    };
}

void progress_add(struct progress *progress, uint64_t bytes)
{
    char line[PROGRESS_LINE_LEN];
    progress->done += bytes;
    if (progress->columns == 0)
        return;
    uint64_t now = now_ns(), passed_ns = now - progress->begun_ns;
    if (passed_ns < FIRST_AFTER_NS || now - progress->shown_ns < SHOWN_EACH_NS)
        return;
    progress_print(progress, passed_ns, line);
    fprintf(stderr, "%s%.*s" END_LINE "\n", progress->is_shown ? LINE_UP : "",
            (int)progress->columns - 1, line);
    progress->is_shown = true;
    progress->shown_ns = now;
}

void progress_told(void *ctx, uint64_t bytes)
{
    progress_add(ctx, bytes);
}

void progress_end(struct progress *progress)
{
    if (progress->is_shown)
        fprintf(stderr, LINE_UP END_LINE);
    progress->is_shown = false;
}

static struct unit unit_for(double bytes)
{
    static const struct unit units[] = {{1e9, "GB"}, {1e6, "MB"}, {1e3, "kB"}};
    unsigned i = 0;
    while (i < 2 && bytes < units[i].bytes)
        i++;
    return units[i];
}

static void print_left(double left_s, char text[static LEFT_LEN])
{
    uint64_t seconds = (uint64_t)(left_s + 0.99), minutes = (seconds + 30) / 60;
    if (seconds < 60)
        snprintf(text, LEFT_LEN, ", %lu s left", seconds);
    else if (minutes < 60)
        snprintf(text, LEFT_LEN, ", %lu min left", minutes);
    else
        snprintf(text, LEFT_LEN, ", %lu h %02lu min left", minutes / 60, minutes % 60);
}

void progress_print(const struct progress *progress, uint64_t passed_ns,
                    char line[static PROGRESS_LINE_LEN])
{
    double done = (double)progress->done, total = (double)progress->total;
    double per_s = passed_ns > 0 ? done / ((double)passed_ns / 1e9) : 0;
    struct unit rate = unit_for(per_s), size = unit_for(total > 0 ? total : done);
    char left[LEFT_LEN] = "";
    if (total == 0) {
        snprintf(line, PROGRESS_LINE_LEN, "%s: %.1f %s, %.1f %s/s", progress->name,
                 done / size.bytes, size.name, per_s / rate.bytes, rate.name);
        return;
    }
    /* Data that grows meanwhile can exceed the expected total. */
    double share = done < total ? done / total : 1;
    if (per_s > 0 && done < total)
        print_left((total - done) / per_s, left);
    snprintf(line, PROGRESS_LINE_LEN, "%s: %u %%, %.1f of %.1f %s, %.1f %s/s%s", progress->name,
             (unsigned)(100 * share), done / size.bytes, total / size.bytes, size.name,
             per_s / rate.bytes, rate.name, left);
}
