/* Byte streams between processes, over nng's IPC transport (ipc://PATH). The only module that knows
 * nng.
 *
 * The process's own event loop drives them: it watches the descriptor, and each call here does what
 * can be done at once and never waits. nng's own threads have no part in it and sleep. */
#pragma once

#include <sys/types.h>

#include "common/bytes.h"
#include "common/err.h"

struct stream_listener;
struct stream;

/* path: absolute, at most IPC_PATH_LEN_MAX bytes; only the owner may connect. ERR_IO: *ret_why says
 * why, in words. */
enum err stream_listen(const char *path, struct stream_listener **ret_listener,
                       const char **ret_why);
/* Readable: stream_accept has something to take. */
int stream_listener_fd(const struct stream_listener *listener);
/* NULL: nobody is there any more. */
struct stream *stream_accept(struct stream_listener *listener);
/* Removes the path. Streams that were accepted go on. */
void stream_listener_close(struct stream_listener *listener);

/* ERR_DOWN: nobody listens there; ERR_IO: anything else. *ret_why as above. */
enum err stream_dial(const char *path, struct stream **ret_stream, const char **ret_why);
int stream_fd(const struct stream *stream);
/* How many bytes were taken or sent; -EAGAIN: none, now. Reading, 0: the other side's end, after
 * all that it sent. Writing, 0: the other side is gone, but what it sent may still be read. */
ssize_t stream_read(struct stream *stream, void *to, size_t len);
ssize_t stream_write(struct stream *stream, struct span first, struct span second);
/* Nothing goes out any more, and reading ends after what has arrived. */
void stream_shut(struct stream *stream);
/* Stop watching the descriptor before. */
void stream_close(struct stream *stream);
