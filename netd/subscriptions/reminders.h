/* What subscriptions do about once a second: they try again what has failed, and those with a
 * filter tell how far they have come. The second happens whenever any events are stored, so it has
 * a budget: beyond it, subscriptions take turns less often. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>

#define REMINDER_MS 1000U
/* Streams, partitions and ordered keys that are looked at in a second. */
#define REMINDED_SOURCES_PER_S 10000U

TAILQ_HEAD(reminder_queue, reminder);

/* Zeroed but for `ring`, it isn't set. */
struct reminder {
    /* It may set the reminder again. Returns how many sources it has looked at. */
    uint32_t (*ring)(void *ctx);
    void *ctx;
    TAILQ_ENTRY(reminder) link;
    struct reminder_queue *queue;
    uint64_t due_ms;
};

/* It must not move. */
struct reminders {
    struct reminder_queue punctual, budgeted; /* by their times */
    uint64_t now_ms;
    int64_t credit; /* in sources */
};

void reminders_init(struct reminders *reminders);
/* Every 100 ms or more often. */
void reminders_tick(struct reminders *reminders, uint64_t now_ms);

/* It rings in a second, unless it is already set to be punctual. */
void reminder_set_punctual(struct reminders *reminders, struct reminder *reminder);
/* It rings at this time, which is about a second ahead, or as soon after it as the budget allows.
 */
void reminder_set(struct reminders *reminders, struct reminder *reminder, uint64_t due_ms);
void reminder_cancel(struct reminder *reminder);
