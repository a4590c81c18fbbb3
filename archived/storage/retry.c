/* Repeats requests (retry.h), but only if the storage `is_patient`, as the command line's is. */
#include "archived/storage/retry.h"

#include <stdio.h>
#include <sys/random.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/clock.h"

#define FIRST_PAUSE_MS 100U
#define DOUBLINGS_MAX  16U
/* A single failure is routine. Longer trouble is announced by one thread at a time. */
#define TELL_AFTER_MS 2000U
#define TELL_EACH_MS  30000U

static bool has_succeeded(const struct access *access);
static void tell_wait(const struct retry *retry, struct storage *storage, uint64_t now_ms);

uint64_t retry_pause_ms(struct retry *retry, bool has_succeeded, uint64_t now_ms, uint32_t random)
{
    if (retry->failures++ == 0)
        retry->first_failure_ms = now_ms;
    const uint64_t failing_ms = now_ms - retry->first_failure_ms;
    if (has_succeeded
            ? failing_ms >= RETRY_MS_MAX
            : retry->failures >= RETRY_FIRST_CONTACT_TRIES || failing_ms >= RETRY_FIRST_CONTACT_MS)
        return 0;
    const uint64_t doublings = min_u64(retry->failures - 1, DOUBLINGS_MAX);
    const uint64_t pause_ms = min_u64((uint64_t)FIRST_PAUSE_MS << doublings, RETRY_PAUSE_MS_MAX);
    return pause_ms - (random % (pause_ms / 2));
}

bool retry_after(struct retry *retry, struct storage *storage, enum request_method method,
                 enum err err)
{
    access_count(storage->access, method, err == ERR_OK);
    if (err != ERR_AGAIN || !storage->is_patient)
        return false;
    uint32_t random;
    ASSERT(getrandom(&random, sizeof random, 0) == sizeof random);
    const bool is_reachable = has_succeeded(storage->access);
    const uint64_t now_ms = clock_monotonic_ms();
    const uint64_t pause_ms = retry_pause_ms(retry, is_reachable, now_ms, random);
    if (pause_ms == 0)
        return false;
    if (is_reachable)
        tell_wait(retry, storage, now_ms);
    usleep((useconds_t)(pause_ms * 1000));
    return true;
}

static bool has_succeeded(const struct access *access)
{
    bool has = false;
    for (unsigned method = 0; method < REQUEST_METHODS; method++)
        has |= access->requests[method][true] > 0;
    return has;
}

static void tell_wait(const struct retry *retry, struct storage *storage, uint64_t now_ms)
{
    const uint64_t waited_ms = now_ms - retry->first_failure_ms;
    uint64_t told_ms = storage->access->wait_told_ms;
    if (waited_ms < TELL_AFTER_MS || (told_ms != 0 && now_ms < told_ms + TELL_EACH_MS) ||
        !atomic_compare_exchange_strong(&storage->access->wait_told_ms, &told_ms, now_ms))
        return;
    fprintf(stderr, "sierradb: waiting for the storage, and retrying for up to %u more min: %s\n",
            (unsigned)((RETRY_MS_MAX - waited_ms + 59999) / 60000), storage->error);
}
