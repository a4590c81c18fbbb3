/* Counts a process's idle time (patience.h). */
#include "supervisor/node/patience.h"

#include "common/bytes.h"

void patience_ask(struct patience *patience)
{
    if (!patience->owes)
        *patience = (struct patience){.owes = true};
}

void patience_answer(struct patience *patience)
{
    patience->owes = false;
}

void patience_look(struct patience *patience, const struct activity *now)
{
    if (!patience->owes)
        return;
    patience->owed_ms += PATIENCE_LOOK_MS;
    if (now == NULL)
        return;
    const struct activity *last = &patience->last;
    if (now->waits || (patience->seen && now->calls != last->calls))
        patience->idle_ms = 0;
    else if (patience->seen && now->runs)
        patience->idle_ms += min_u64(now->run_ms - last->run_ms, PATIENCE_LOOK_MS);
    else if (patience->seen)
        patience->idle_ms += PATIENCE_LOOK_MS;
    patience->last = *now;
    patience->seen = true;
}
