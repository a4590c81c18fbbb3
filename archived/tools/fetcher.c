/* The fetcher's threads take objects from one list, in the order in which any reader has added
 * them. A thread is started when an object would otherwise wait, so a small archive needs few
 * connections.
 *
 * One lock guards that list, the counts, and the state of each fetch. The results of a fetch belong
 * to its thread while it is running, and to its reader once it is done. */
#include "archived/tools/fetcher.h"

/* The threads fetch up to 1,600 objects a second at 30 ms a request. S3 allows 5,500 per prefix. */
#define THREADS_MAX 48U
/* The pool grows with the downloads that succeed, because a burst of connections can overflow the
 * backlog of a small server. */
#define THREADS_AT_FIRST     8U
#define DOWNLOADS_PER_THREAD 4U

struct fetcher {
    const struct archive *archive;
    pthread_mutex_t lock; /* guards the remaining fields */
    pthread_cond_t has_work, has_result;
    TAILQ_HEAD(, fetch) waiting;
    uint64_t held_objects, held_bytes; /* the objects that were added and aren't popped yet */
    unsigned unfinished;               /* the fetches that are waiting or running */
    pthread_t threads[THREADS_MAX];
    unsigned thread_count;
    uint64_t downloads; /* the downloads that have succeeded */
    bool is_closing;
    /* Once a request has run out of retries, later ones fail with it instead of waiting again. */
    bool has_given_up;
    struct archive_text outage;
};

static void start_threads(struct fetcher *fetcher);
static void *serve(void *ctx);
static void run_fetch(struct fetcher *fetcher, struct storage *storage, struct fetch *fetch);
static void cancel(struct fetcher *fetcher, struct fetch *fetch);

struct fetcher *fetcher_new(const struct archive *archive)
{
    struct fetcher *fetcher = calloc(1, sizeof *fetcher);
    ASSERT(fetcher != NULL);
    fetcher->archive = archive;
    pthread_mutex_init(&fetcher->lock, NULL);
    pthread_cond_init(&fetcher->has_work, NULL);
    pthread_cond_init(&fetcher->has_result, NULL);
    TAILQ_INIT(&fetcher->waiting);
    return fetcher;
}

void fetcher_free(struct fetcher *fetcher)
{
    pthread_mutex_lock(&fetcher->lock);
    ASSERT(fetcher->held_objects == 0 && fetcher->held_bytes == 0 && fetcher->unfinished == 0);
    fetcher->is_closing = true;
    pthread_cond_broadcast(&fetcher->has_work);
    pthread_mutex_unlock(&fetcher->lock);
    for (unsigned i = 0; i < fetcher->thread_count; i++)
        pthread_join(fetcher->threads[i], NULL);
    pthread_cond_destroy(&fetcher->has_result);
    pthread_cond_destroy(&fetcher->has_work);
    pthread_mutex_destroy(&fetcher->lock);
    free(fetcher);
}

void fetch_queue_init(struct fetch_queue *queue, struct fetcher *fetcher)
{
    queue->fetcher = fetcher;
    STAILQ_INIT(&queue->fetches);
}

bool fetch_queue_add(struct fetch_queue *queue, uint32_t bucket, const struct object_name *name)
{
    struct fetcher *fetcher = queue->fetcher;
    pthread_mutex_lock(&fetcher->lock);
    const bool fits = STAILQ_EMPTY(&queue->fetches) ||
                      (fetcher->held_objects < FETCH_AHEAD_OBJECTS_MAX &&
                       fetcher->held_bytes + name->size <= FETCH_AHEAD_BYTES_MAX);
    if (fits) {
        struct fetch *fetch = malloc(sizeof *fetch);
        ASSERT(fetch != NULL);
        *fetch = (struct fetch){.bucket = bucket, .name = *name, .state = FETCH_WAITING};
        STAILQ_INSERT_TAIL(&queue->fetches, fetch, in_queue);
        TAILQ_INSERT_TAIL(&fetcher->waiting, fetch, in_waiting);
        fetcher->held_objects++;
        fetcher->held_bytes += name->size;
        fetcher->unfinished++;
        start_threads(fetcher);
        pthread_cond_signal(&fetcher->has_work);
    }
    pthread_mutex_unlock(&fetcher->lock);
    return fits;
}

struct fetch *fetch_queue_wait(struct fetch_queue *queue)
{
    struct fetcher *fetcher = queue->fetcher;
    struct fetch *fetch = STAILQ_FIRST(&queue->fetches);
    pthread_mutex_lock(&fetcher->lock);
    while (fetch != NULL && fetch->state != FETCH_DONE)
        pthread_cond_wait(&fetcher->has_result, &fetcher->lock);
    pthread_mutex_unlock(&fetcher->lock);
    return fetch;
}

void fetch_queue_pop(struct fetch_queue *queue)
{
    struct fetcher *fetcher = queue->fetcher;
    struct fetch *fetch = fetch_queue_wait(queue);
    ASSERT(fetch != NULL);
    STAILQ_REMOVE_HEAD(&queue->fetches, in_queue);
    object_reader_release(&fetch->reader);
    pthread_mutex_lock(&fetcher->lock);
    fetcher->held_objects--;
    fetcher->held_bytes -= fetch->name.size;
    pthread_mutex_unlock(&fetcher->lock);
    free(fetch);
}

void fetch_queue_clear(struct fetch_queue *queue)
{
    struct fetcher *fetcher = queue->fetcher;
    pthread_mutex_lock(&fetcher->lock);
    for (struct fetch *fetch = STAILQ_FIRST(&queue->fetches); fetch != NULL;
         fetch = STAILQ_NEXT(fetch, in_queue))
        cancel(fetcher, fetch);
    pthread_mutex_unlock(&fetcher->lock);
    while (!STAILQ_EMPTY(&queue->fetches))
        fetch_queue_pop(queue);
}

/* The caller holds the lock. Under a limit on threads, those that run do all the work. */
static void start_threads(struct fetcher *fetcher)
{
    const uint64_t allowed =
        min_u64(THREADS_AT_FIRST + (fetcher->downloads / DOWNLOADS_PER_THREAD), THREADS_MAX);
    while (fetcher->thread_count < min_u64(fetcher->unfinished, allowed) &&
           pthread_create(&fetcher->threads[fetcher->thread_count], NULL, serve, fetcher) == 0)
        fetcher->thread_count++;
    ASSERT(fetcher->thread_count > 0);
}

static void *serve(void *ctx)
{
    struct fetcher *fetcher = ctx;
    struct storage *storage = archive_open_storage(fetcher->archive);
    pthread_mutex_lock(&fetcher->lock);
    while (!fetcher->is_closing) {
        if (TAILQ_EMPTY(&fetcher->waiting))
            pthread_cond_wait(&fetcher->has_work, &fetcher->lock);
        else
            run_fetch(fetcher, storage, TAILQ_FIRST(&fetcher->waiting));
    }
    pthread_mutex_unlock(&fetcher->lock);
    storage_close(storage);
    return NULL;
}

/* The caller holds the lock, which is released during the download. */
static void run_fetch(struct fetcher *fetcher, struct storage *storage, struct fetch *fetch)
{
    TAILQ_REMOVE(&fetcher->waiting, fetch, in_waiting);
    fetch->state = FETCH_RUNNING;
    if (fetcher->has_given_up) {
        fetch->err = ERR_AGAIN;
        fetch->problem = fetcher->outage;
    } else {
        pthread_mutex_unlock(&fetcher->lock);
        fetch->err = archive_fetch(fetcher->archive, storage, fetch->bucket, &fetch->name,
                                   &fetch->reader, &fetch->problem);
        pthread_mutex_lock(&fetcher->lock);
    }
    if (fetch->err == ERR_AGAIN) {
        fetcher->has_given_up = true;
        fetcher->outage = fetch->problem;
    }
    fetch->state = FETCH_DONE;
    fetcher->unfinished--;
    fetcher->downloads += fetch->err == ERR_OK;
    start_threads(fetcher);
    pthread_cond_broadcast(&fetcher->has_result);
}

/* The caller holds the lock. A download that has begun runs to its end. */
static void cancel(struct fetcher *fetcher, struct fetch *fetch)
{
    if (fetch->state != FETCH_WAITING)
        return;
    TAILQ_REMOVE(&fetcher->waiting, fetch, in_waiting);
    fetch->state = FETCH_DONE;
    fetcher->unfinished--;
}
