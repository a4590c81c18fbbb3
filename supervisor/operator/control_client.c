/* Where no node answers, the likeliest cause is a wrong directory, so that is examined first. */
#include "supervisor/operator/control_client.h"

#include <stdio.h>

#include "supervisor/operator/explain.h"

static enum err dial(const struct config *config, bool is_probe, unsigned answer_ms_max,
                     struct control_client **ret_client);
static void explain(const struct config *config, enum err err, const struct buf *error);

enum err control_client_open(const struct config *config, struct control_client **ret_client)
{
    return dial(config, false, CONTROL_ANSWER_MS_MAX, ret_client);
}

enum err control_client_probe(const struct config *config, unsigned answer_ms_max,
                              struct control_client **ret_client)
{
    return dial(config, true, answer_ms_max, ret_client);
}

static enum err dial(const struct config *config, bool is_probe, unsigned answer_ms_max,
                     struct control_client **ret_client)
{
    struct buf error = {0};
    enum err err = control_client_dial(config, answer_ms_max, ret_client, &error);
    if (err == ERR_DOWN && is_probe)
        err = ERR_AGAIN;
    else if (err != ERR_OK)
        explain(config, err, &error);
    buf_release(&error);
    return err == ERR_IO ? ERR_DOWN : err;
}

static void explain(const struct config *config, enum err err, const struct buf *error)
{
    if (err != ERR_CONFIG && !explain_dir(config->dir, true))
        return;
    if (err == ERR_DOWN)
        fprintf(stderr,
                "sierradb: no node runs on %s. If one does, its run_dir is elsewhere: name its "
                "configuration with --config\n",
                config->dir);
    else
        fprintf(stderr, "sierradb: %.*s", (int)error->len, (const char *)error->ptr);
}
