/* Timers for what subscriptions do about once a second. They retry what has failed, which is
 * punctual. Those with a filter also tell how far they have come. That is needed whenever any
 * events are stored, so it has a budget, beyond which subscriptions take turns less often. Pure. */
#pragma once

#include <stdint.h>
#include <sys/queue.h>

#define REMINDER_MS 1000U
/* The budget: how many streams, partitions and ordered keys are looked at in a second. */
#define REMINDED_SOURCES_PER_S 10000U

TAILQ_HEAD(reminder_queue, reminder);

/* A reminder that is zeroed, except for `ring` and `ctx`, isn't set. */
struct reminder {
    /* Returns how many sources it has looked at. It may set the reminder again. */
    uint32_t (*ring)(void *ctx);
    void *ctx;
    TAILQ_ENTRY(reminder) link;
    struct reminder_queue *queue;
    uint64_t due_ms;
};

/* The struct must not move. */
struct reminders {
    struct reminder_queue punctual, budgeted; /* each in the order of its times */
    uint64_t now_ms;
    int64_t credit; /* counts sources */
};

void reminders_init(struct reminders *reminders);
/* Call it at least every 100 ms. */
void reminders_tick(struct reminders *reminders, uint64_t now_ms);

/* Makes the reminder ring in a second, unless it is already set to be punctual. */
void reminder_set_punctual(struct reminders *reminders, struct reminder *reminder);
/* Makes the reminder ring at `due_ms`, which is about a second ahead, or as soon after it as the
 * budget allows. */
void reminder_set(struct reminders *reminders, struct reminder *reminder, uint64_t due_ms);
void reminder_cancel(struct reminder *reminder);
