/* Rings the reminders. A budgeted one costs the number of sources that its callback has looked at.
 *
 * All reminders are set for about the same time ahead, so a plain queue keeps them in order. Each
 * tick rings all punctual ones that are due, and budgeted ones while there is credit. The credit
 * grows with time, and a ring is charged afterwards, so it may go below zero. */
#include "netd/subscriptions/reminders.h"

#include <stddef.h>

#include "common/bytes.h"

/* Credit is saved for at most this long, because a tick must not keep appends waiting. */
#define SAVED_MS 100U

static void join(struct reminder_queue *queue, struct reminder *reminder, uint64_t due_ms);
static struct reminder *take_due(struct reminder_queue *queue, uint64_t now_ms);

static int64_t credit_of(uint64_t ms)
{
    return (int64_t)(ms * REMINDED_SOURCES_PER_S / 1000);
}

void reminders_init(struct reminders *reminders)
{
    *reminders = (struct reminders){0};
    TAILQ_INIT(&reminders->punctual);
    TAILQ_INIT(&reminders->budgeted);
}

void reminders_tick(struct reminders *reminders, uint64_t now_ms)
{
    reminders->credit += credit_of(now_ms - min_u64(reminders->now_ms, now_ms));
    if (reminders->credit > credit_of(SAVED_MS))
        reminders->credit = credit_of(SAVED_MS);
    reminders->now_ms = now_ms;
    struct reminder *reminder;
    while ((reminder = take_due(&reminders->punctual, now_ms)) != NULL)
        (void)reminder->ring(reminder->ctx);
    while (reminders->credit > 0 && (reminder = take_due(&reminders->budgeted, now_ms)) != NULL)
        reminders->credit -= reminder->ring(reminder->ctx);
}

void reminder_set_punctual(struct reminders *reminders, struct reminder *reminder)
{
    if (reminder->queue != &reminders->punctual)
        join(&reminders->punctual, reminder, reminders->now_ms + REMINDER_MS);
}

void reminder_set(struct reminders *reminders, struct reminder *reminder, uint64_t due_ms)
{
    join(&reminders->budgeted, reminder, due_ms);
}

void reminder_cancel(struct reminder *reminder)
{
    if (reminder->queue != NULL)
        TAILQ_REMOVE(reminder->queue, reminder, link);
    reminder->queue = NULL;
}

static void join(struct reminder_queue *queue, struct reminder *reminder, uint64_t due_ms)
{
    reminder_cancel(reminder);
    reminder->queue = queue;
    reminder->due_ms = due_ms;
    TAILQ_INSERT_TAIL(queue, reminder, link);
}

static struct reminder *take_due(struct reminder_queue *queue, uint64_t now_ms)
{
    struct reminder *first = TAILQ_FIRST(queue);
    if (first == NULL || first->due_ms > now_ms)
        return NULL;
    reminder_cancel(first);
    return first;
}
