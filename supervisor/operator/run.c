/* Sends one command to the node and prints its reply, as redis-cli does. */
#include "supervisor/operator/run.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/assert.h"
#include "supervisor/operator/connection.h"
#include "supervisor/operator/reply_text.h"

/* These replies are texts for people: redis-cli prints them as they are. */
static bool is_text(const struct options *options)
{
    const char *command = options->words[1];
    return strcasecmp(command, "INFO") == 0 ||
           (strcasecmp(command, "CLIENT") == 0 && options->words_count > 2 &&
            (strcasecmp(options->words[2], "LIST") == 0 ||
             strcasecmp(options->words[2], "INFO") == 0));
}

static void print(const struct options *options, struct span reply)
{
    struct buf out = {0};
    if (options_get(options, "json") != NULL) {
        reply_print_json(reply, &out);
    } else if (!isatty(STDOUT_FILENO)) {
        reply_print_raw(reply, &out);
    } else if (is_text(options) && reply.ptr[0] != '-') {
        reply_print_raw(reply, &out);
        out.len--;
    } else {
        reply_print(reply, &out);
    }
    fwrite(out.ptr, 1, out.len, stdout);
    buf_release(&out);
}

/* What these begin ends with the connection. */
static void warn_of_session(const char *command)
{
    static const char *const subscribing[] = {"ESUB", "EPSUB", "SUBSCRIBE"};
    static const char *const lasting[] = {"MULTI", "WATCH", "ECONSISTENCY"};
    for (unsigned i = 0; i < sizeof subscribing / sizeof *subscribing; i++) {
        if (strcasecmp(command, subscribing[i]) == 0)
            fprintf(stderr, "sierradb: warning: `run` prints one reply, and the subscription ends "
                            "with it. `sierradb tail` follows events\n");
    }
    for (unsigned i = 0; i < sizeof lasting / sizeof *lasting; i++) {
        if (strcasecmp(command, lasting[i]) == 0)
            fprintf(stderr,
                    "sierradb: warning: each `run` has a connection of its own, so %s has no "
                    "effect on the next one. Use redis-cli\n",
                    lasting[i]);
    }
}

int run_run(const struct options *options)
{
    struct connection connection;
    struct buf command = {0};
    struct span reply;
    unsigned count = options->words_count - 1;
    if (count == 0) {
        fprintf(stderr, "sierradb: expected a command: `sierradb run HELP` lists them\n");
        return 2;
    }
    if (!connection_open(options, &connection))
        return EXIT_FAILURE;
    struct span *args = calloc(count, sizeof *args);
    ASSERT(args != NULL);
    for (unsigned i = 0; i < count; i++)
        args[i] = span_str(options->words[i + 1]);
    resp_command(&command, args, count);
    bool answered = resp_client_send(&connection.client, buf_span(&command)) &&
                    resp_client_read(&connection.client, &reply) == ERR_OK;
    bool done = answered && reply.ptr[0] != '-';
    if (answered)
        print(options, reply);
    else
        fprintf(stderr, "sierradb: the connection ended before the reply came\n");
    if (done)
        warn_of_session(options->words[1]);
    free(args);
    buf_release(&command);
    connection_close(&connection);
    return done ? EXIT_SUCCESS : EXIT_FAILURE;
}
