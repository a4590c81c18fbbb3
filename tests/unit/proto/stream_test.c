/* Streams between processes: several threads may dial at a time. */
#include "proto/stream.h"

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/resource.h>
#include <unistd.h>

#include "tests/unit/run.h"

#define THREADS 4u
#define DIALS   100u
/* Below the listener's backlog. nng closes the socket of a refused dial only later, so trying again
 * at once would use up the descriptors. */
#define WAITING_MAX 64u

struct dialling {
    char path[64];
    atomic_uint threads; /* that aren't done */
    sem_t room;          /* for dials that wait to be accepted */
};

static void *dial_often(void *ctx)
{
    struct dialling *dialling = ctx;
    for (unsigned i = 0; i < DIALS; i++) {
        struct stream *stream;
        const char *why;
        sem_wait(&dialling->room);
        ck_assert_int_eq(stream_dial(dialling->path, &stream, &why), ERR_OK);
        stream_close(stream);
    }
    dialling->threads--;
    return NULL;
}

/* As the console's server does. */
START_TEST(several_threads_dial)
{
    struct dialling dialling = {.threads = THREADS};
    struct stream_listener *listener;
    const char *why;
    pthread_t threads[THREADS];
    snprintf(dialling.path, sizeof dialling.path, "/tmp/sierradb-stream-%d.ipc", getpid());
    ck_assert_int_eq(sem_init(&dialling.room, 0, WAITING_MAX), 0);
    ck_assert_int_eq(stream_listen(dialling.path, &listener, &why), ERR_OK);
    for (unsigned i = 0; i < THREADS; i++)
        ck_assert_int_eq(pthread_create(&threads[i], NULL, dial_often, &dialling), 0);
    while (dialling.threads > 0) {
        struct stream *stream = stream_accept(listener);
        if (stream != NULL) {
            stream_close(stream);
            sem_post(&dialling.room);
        }
    }
    for (unsigned i = 0; i < THREADS; i++)
        pthread_join(threads[i], NULL);
    stream_listener_close(listener);
}
END_TEST

/* A node started with `-d ./data` is asked with `-d data`, or from another directory. */
START_TEST(dialled_by_another_path)
{
    char file[64], path[80];
    struct stream_listener *listener;
    struct stream *stream;
    const char *why;
    snprintf(file, sizeof file, "sierradb-stream-%d.ipc", getpid());
    snprintf(path, sizeof path, "/tmp/./%s", file);
    ck_assert_int_eq(stream_listen(path, &listener, &why), ERR_OK);
    ck_assert_int_eq(chdir("/tmp"), 0);
    ck_assert_int_eq(stream_dial(file, &stream, &why), ERR_OK);
    stream_close(stream);
    snprintf(path, sizeof path, "/tmp/%s", file);
    ck_assert_int_eq(stream_dial(path, &stream, &why), ERR_OK);
    stream_close(stream);
    stream_listener_close(listener);
}
END_TEST

START_TEST(a_stream_may_take_the_last_descriptor)
{
    struct stream_listener *listener;
    struct stream *stream;
    struct rlimit usual;
    const char *why;
    char path[64];
    snprintf(path, sizeof path, "/tmp/sierradb-stream-%d.ipc", getpid());
    ck_assert_int_eq(stream_listen(path, &listener, &why), ERR_OK);
    ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &usual), 0);
    const int next = dup(STDERR_FILENO);
    close(next);
    /* No assertion in between: Check needs a descriptor, too. */
    int result = setrlimit(RLIMIT_NOFILE, &(struct rlimit){(rlim_t)next + 1, usual.rlim_max});
    const enum err last = stream_dial(path, &stream, &why);
    const enum err beyond = stream_dial(path, &stream, &why);
    result |= setrlimit(RLIMIT_NOFILE, &usual);
    ck_assert(result == 0 && last == ERR_OK && beyond == ERR_IO);
    stream_close(stream);
    stream_listener_close(listener);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("stream");
    tcase_set_timeout(tcase, 60);
    tcase_add_test(tcase, several_threads_dial);
    tcase_add_test(tcase, dialled_by_another_path);
    tcase_add_test(tcase, a_stream_may_take_the_last_descriptor);
    return run_case(tcase);
}
