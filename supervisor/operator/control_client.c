/* Where no node answers, the likeliest cause is a wrong directory, so that is examined first. */
#include "supervisor/operator/control_client.h"

#include <fcntl.h>
#include <jansson.h>
#include <stdio.h>
#include <unistd.h>

#include "common/layout.h"
#include "supervisor/operator/explain.h"

static enum err dial(const struct config *config, bool is_probe, unsigned answer_ms_max,
                     struct control_client **ret_client);
static bool is_switching(const char *dir);
static bool is_locked(const char *dir);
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
    for (unsigned waited_ms = 0;
         err == ERR_DOWN && !is_probe && waited_ms < answer_ms_max && is_switching(config->dir);
         waited_ms += CONTROL_REDIAL_MS) {
        usleep(CONTROL_REDIAL_MS * 1000);
        error.len = 0;
        err = control_client_dial(config, answer_ms_max, ret_client, &error);
    }
    if (err == ERR_DOWN && is_probe)
        err = ERR_AGAIN;
    else if (err != ERR_OK)
        explain(config, err, &error);
    buf_release(&error);
    return err == ERR_IO ? ERR_DOWN : err;
}

/* A node has no control socket while it restarts for a split's switch. It has no lock either until
 * it has begun the swap. supervisor/node/meta_split.c explains the two marks. */
static bool is_switching(const char *dir)
{
    json_t *meta = json_load_file(layout_path(dir, "meta.json").text, 0, NULL);
    const json_t *split = json_object_get(meta, "split");
    const bool is_so = json_is_true(json_object_get(split, "swapping")) ||
                       (json_is_true(json_object_get(split, "previous")) && is_locked(dir));
    json_decref(meta);
    return is_so;
}

static bool is_locked(const char *dir)
{
    struct flock lock = {.l_type = F_RDLCK, .l_whence = SEEK_SET};
    const int fd = open(layout_path(dir, "lock").text, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    const bool is_so = fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
    close(fd);
    return is_so;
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
