/* Downloads another node's object when archived/core/peer.c says so. If it is missing, the thread
 * also lists its bucket, because a merge may have replaced it. One lock guards the check. It isn't
 * held during requests. */
#include "archived/ship/peer_reader.h"

#include <stdlib.h>

#include "archived/ship/fetch.h"
#include "common/clock.h"

struct peer_reader {
    struct access *access;
    bool is_started;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    struct peer_check check;
};

static void *work(void *ctx);
static struct peer_sample wait_for_sample(struct peer_reader *reader);

struct peer_reader *peer_reader_new(struct access *access)
{
    struct peer_reader *reader = calloc(1, sizeof *reader);
    ASSERT(reader != NULL);
    reader->access = access;
    reader->check.config = fetch_budget(access->config);
    pthread_mutex_init(&reader->lock, NULL);
    pthread_cond_init(&reader->changed, NULL);
    return reader;
}

void peer_reader_on_reply(struct peer_reader *reader, const struct msg_archive_reply *reply)
{
    pthread_t thread;
    pthread_mutex_lock(&reader->lock);
    const int64_t due_ms = peer_due_ms(&reader->check);
    peer_on_reply(&reader->check, reply);
    if (peer_due_ms(&reader->check) < due_ms) {
        if (!reader->is_started)
            ASSERT(pthread_create(&thread, NULL, work, reader) == 0 && pthread_detach(thread) == 0);
        reader->is_started = true;
        pthread_cond_signal(&reader->changed);
    }
    pthread_mutex_unlock(&reader->lock);
}

struct peer_check peer_reader_state(struct peer_reader *reader)
{
    pthread_mutex_lock(&reader->lock);
    const struct peer_check check = reader->check;
    pthread_mutex_unlock(&reader->lock);
    return check;
}

static void *work(void *ctx)
{
    struct peer_reader *reader = ctx;
    struct storage *storage = storage_open(reader->access);
    pthread_setname_np(pthread_self(), "peer reader");
    for (;;) {
        const struct peer_sample sample = wait_for_sample(reader);
        struct listing listing = {0};
        struct fetched fetched = {0};
        enum err err =
            fetch_object(storage, sample.generation, sample.bucket, &sample.name, &fetched);
        if (err == ERR_OK && fetched.damage == DAMAGE_MISSING)
            err = storage_read_listing(storage, sample.generation, sample.bucket, &listing);
        const struct peer_result result = {err != ERR_OK ? storage->error : NULL, fetched.damage,
                                           fetched.bytes, &listing};
        pthread_mutex_lock(&reader->lock);
        peer_on_result(&reader->check, &sample, &result, (int64_t)clock_monotonic_ms());
        pthread_mutex_unlock(&reader->lock);
        listing_release(&listing);
    }
    return NULL;
}

static struct peer_sample wait_for_sample(struct peer_reader *reader)
{
    int64_t due_ms;
    pthread_mutex_lock(&reader->lock);
    while ((due_ms = peer_due_ms(&reader->check)) > (int64_t)clock_monotonic_ms()) {
        const struct timespec until = {due_ms / 1000, due_ms % 1000 * 1000000};
        pthread_cond_clockwait(&reader->changed, &reader->lock, CLOCK_MONOTONIC, &until);
    }
    const struct peer_sample sample = reader->check.sample;
    pthread_mutex_unlock(&reader->lock);
    return sample;
}
