/* Downloads objects ahead of their readers, in a pool of threads and within bounded memory.
 *
 * Each reader has a queue. It adds the objects that it will need, in order, until one is refused.
 * Then it waits for the first, reads it, and pops it. An object counts against the limits from its
 * addition until it is popped, so the limits also bound what a killed restore downloads twice.
 *
 * An empty queue always takes an object. So no reader waits for another, and the limits are
 * exceeded by at most one object for each reader. */
#pragma once

#include <sys/queue.h>

#include "archived/tools/archive.h"

/* The limits apply to all queues together, and count uncompressed bytes. */
#define FETCH_AHEAD_BYTES_MAX   (80U << 20)
#define FETCH_AHEAD_OBJECTS_MAX 64U

enum fetch_state { FETCH_WAITING, FETCH_RUNNING, FETCH_DONE };

struct fetch {
    uint32_t bucket;
    struct object_name name;
    /* The results of archive_fetch. */
    enum err err;
    struct object_reader reader;
    struct archive_text problem;

    /* The remaining fields are private to the fetcher. */
    enum fetch_state state;
    STAILQ_ENTRY(fetch) in_queue;
    TAILQ_ENTRY(fetch) in_waiting;
};

/* Only one thread may use a queue. */
struct fetch_queue {
    struct fetcher *fetcher;
    STAILQ_HEAD(, fetch) fetches;
};

/* Borrows the archive, for which archive_identify must have succeeded. */
struct fetcher *fetcher_new(const struct archive *archive);
/* All queues must be empty. */
void fetcher_free(struct fetcher *fetcher);

void fetch_queue_init(struct fetch_queue *queue, struct fetcher *fetcher);
/* Queues a download. Returns false if the limits are reached, and the queue isn't empty. */
bool fetch_queue_add(struct fetch_queue *queue, uint32_t bucket, const struct object_name *name);
/* Waits for the first download, and returns it, or NULL if the queue is empty. The result is valid
 * until it is popped. */
struct fetch *fetch_queue_wait(struct fetch_queue *queue);
void fetch_queue_pop(struct fetch_queue *queue);
/* Pops all objects. It waits for those that are being downloaded. */
void fetch_queue_clear(struct fetch_queue *queue);
