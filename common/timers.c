/* The heap is a binary min-heap by time. */
#include "common/timers.h"

static void settle(struct timers *timers, struct timer *timer);

static struct timer **heap_of(const struct timers *timers)
{
    return BUF_ITEMS(struct timer *, &timers->heap);
}

static size_t count_of(const struct timers *timers)
{
    return BUF_COUNT(struct timer *, &timers->heap);
}

void timers_set(struct timers *timers, struct timer *timer, uint64_t at_ns)
{
    timer->at_ns = at_ns;
    if (at_ns != UINT64_MAX) {
        if (timer->place == 0) {
            BUF_PUSH(struct timer *, &timers->heap, timer);
            timer->place = count_of(timers);
        }
        settle(timers, timer);
    } else if (timer->place != 0) {
        struct timer *last = heap_of(timers)[count_of(timers) - 1];
        timers->heap.len -= sizeof(struct timer *);
        last->place = timer->place;
        timer->place = 0;
        if (last != timer)
            settle(timers, last);
    }
}

uint64_t timers_fire(struct timers *timers, uint64_t now_ns)
{
    while (timers_are_set(timers)) {
        struct timer *first = heap_of(timers)[0];
        if (first->at_ns > now_ns)
            return first->at_ns;
        timers_set(timers, first, UINT64_MAX);
        first->fire(first, now_ns);
    }
    return UINT64_MAX;
}

void timers_release(struct timers *timers)
{
    buf_release(&timers->heap);
}

static void put(struct timers *timers, struct timer *timer, size_t place)
{
    heap_of(timers)[place - 1] = timer;
    timer->place = place;
}

/* Moves the timer up or down from its `place`, whose present content is overwritten. */
static void settle(struct timers *timers, struct timer *timer)
{
    struct timer **heap = heap_of(timers);
    const size_t count = count_of(timers);
    size_t place = timer->place;
    for (; place > 1 && heap[place / 2 - 1]->at_ns > timer->at_ns; place /= 2)
        put(timers, heap[place / 2 - 1], place);
    for (size_t child; (child = 2 * place) <= count; place = child) {
        child += child < count && heap[child]->at_ns < heap[child - 1]->at_ns;
        if (heap[child - 1]->at_ns >= timer->at_ns)
            break;
        put(timers, heap[child - 1], place);
    }
    put(timers, timer, place);
}
