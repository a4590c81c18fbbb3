/* The recorder's thread writes the record of the members whenever it changes, which includes a new
 * leadership. It repeats that hourly, which repairs a lost or corrupt object, and after each
 * interval while it fails.
 *
 * One lock guards the recorder. It isn't held during requests. */
#include "archived/ship/recorder.h"

#include <stdio.h>
#include <stdlib.h>

#include "archived/core/shipper.h"
#include "archived/storage/members.h"
#include "common/clock.h"

/* An hour, in the units of shipper_unit_ms at the default interval. */
#define CHECK_UNITS 720U

struct recorder {
    struct access *access;
    bool is_started;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    struct buf record;
    uint64_t due_ms; /* the time of the next attempt; 0: the record has changed */
    char error[STORAGE_ERROR_SIZE];
};

static void *work(void *ctx);
static void wait_until_due(struct recorder *recorder);

struct recorder *recorder_new(struct access *access)
{
    struct recorder *recorder = calloc(1, sizeof *recorder);
    ASSERT(recorder != NULL);
    recorder->access = access;
    pthread_mutex_init(&recorder->lock, NULL);
    pthread_cond_init(&recorder->changed, NULL);
    return recorder;
}

void recorder_tell(struct recorder *recorder, struct span record)
{
    pthread_t thread;
    pthread_mutex_lock(&recorder->lock);
    if (!span_equal(record, buf_span(&recorder->record))) {
        recorder->record.len = 0;
        buf_append_span(&recorder->record, record);
        recorder->due_ms = 0;
        if (!recorder->is_started)
            ASSERT(pthread_create(&thread, NULL, work, recorder) == 0 &&
                   pthread_detach(thread) == 0);
        recorder->is_started = true;
        pthread_cond_signal(&recorder->changed);
    }
    pthread_mutex_unlock(&recorder->lock);
}

void recorder_get_error(struct recorder *recorder, char error[static STORAGE_ERROR_SIZE])
{
    pthread_mutex_lock(&recorder->lock);
    (void)snprintf(error, STORAGE_ERROR_SIZE, "%s",
                   recorder->record.len > 0 ? recorder->error : "");
    pthread_mutex_unlock(&recorder->lock);
}

static void *work(void *ctx)
{
    struct recorder *recorder = ctx;
    const uint64_t unit_ms = shipper_unit_ms(recorder->access->config->archive.interval_ms);
    struct storage *storage = storage_open(recorder->access);
    struct buf record = {0};
    pthread_setname_np(pthread_self(), "recorder");
    pthread_mutex_lock(&recorder->lock);
    for (;;) {
        wait_until_due(recorder);
        record.len = 0;
        buf_append_span(&record, buf_span(&recorder->record));
        recorder->due_ms = clock_monotonic_ms() + (CHECK_UNITS * unit_ms);
        pthread_mutex_unlock(&recorder->lock);
        const enum err err = members_write(storage, buf_span(&record));
        pthread_mutex_lock(&recorder->lock);
        (void)snprintf(recorder->error, sizeof recorder->error, "%s",
                       err != ERR_OK ? storage->error : "");
        if (err != ERR_OK && recorder->due_ms != 0)
            recorder->due_ms = clock_monotonic_ms() + unit_ms;
    }
    return NULL;
}

static void wait_until_due(struct recorder *recorder)
{
    while (recorder->record.len == 0 || clock_monotonic_ms() < recorder->due_ms) {
        const struct timespec until = {(time_t)(recorder->due_ms / 1000),
                                       (long)(recorder->due_ms % 1000) * 1000000};
        if (recorder->record.len == 0)
            pthread_cond_wait(&recorder->changed, &recorder->lock);
        else
            pthread_cond_clockwait(&recorder->changed, &recorder->lock, CLOCK_MONOTONIC, &until);
    }
}
