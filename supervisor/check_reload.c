/* Checks what a start needs of this machine, beyond valid settings: the other programs, the ports,
 * the limit of open files, and the secrets in the data directory. The node that asks still runs, so
 * its own ports count as free. */
#include "supervisor/check_reload.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/resources.h"
#include "supervisor/node/allowance.h"
#include "supervisor/node/datadir.h"
#include "supervisor/node/launch.h"
#include "supervisor/node/password.h"

static enum err check_dirs(const struct config *config, const char *dir, const char *run_dir,
                           struct buf *error);
static bool is_same_file(const char *path, const char *other);
static enum err check_settings(struct config *config, struct buf *error);
static enum err check_program(const struct config *config, enum program_kind kind,
                              struct buf *error);

bool check_reload(struct config *config)
{
    /* NOLINTBEGIN(concurrency-mt-unsafe): there is only one thread */
    const char *running_dir = getenv(RELOAD_DIR);
    const char *running_run_dir = getenv(RELOAD_RUN_DIR);
    const char *own_ports = getenv(RELOAD_PORTS);
    /* NOLINTEND(concurrency-mt-unsafe) */
    if (running_dir == NULL || running_run_dir == NULL || own_ports == NULL)
        return true;
    struct buf error = {0};
    enum err err = check_dirs(config, running_dir, running_run_dir, &error);
    if (err == ERR_OK)
        err = check_settings(config, &error);
    if (err == ERR_OK)
        err = ports_try_new(config, own_ports, &error);
    for (enum program_kind kind = 0; kind < PROGRAM_KINDS && err == ERR_OK; kind++)
        err = check_program(config, kind, &error);
    if (err != ERR_OK)
        (void)fprintf(stderr, "sierradb: %.*s", (int)error.len, (const char *)error.ptr);
    buf_release(&error);
    return err == ERR_OK;
}

/* A misspelt `dir` would begin an empty store behind the same ports. */
static enum err check_dirs(const struct config *config, const char *dir, const char *run_dir,
                           struct buf *error)
{
    if (!launch_check_dirs(dir, run_dir, error)) {
        buf_printf(error, "\n");
        return ERR_IO;
    }
    if (is_same_file(dir, config->dir) && is_same_file(run_dir, config->run_dir))
        return ERR_OK;
    buf_printf(error,
               "dir and run_dir: expected those of the running node, got %s and %s: to change "
               "them, stop the node and start it\n",
               config->dir, config->run_dir);
    return ERR_CONFIG;
}

static bool is_same_file(const char *path, const char *other)
{
    struct stat a;
    struct stat b;
    return stat(path, &a) == 0 && stat(other, &b) == 0 && a.st_dev == b.st_dev &&
           a.st_ino == b.st_ino;
}

static enum err check_settings(struct config *config, struct buf *error)
{
    if (config->bucket.ids_count > 0 && (config_has_others(config) || config_joins(config))) {
        buf_printf(error, "bucket.ids: expected all in a cluster: leave the key out\n");
        return ERR_CONFIG;
    }
    enum err err = allowance_check_files(config, resources_open_files(), error);
    if (err == ERR_OK)
        err = datadir_check_run_dir(config, error);
    if (err == ERR_OK && config->listed > 0)
        err = password_prepare_secret(config, false, error);
    return err == ERR_OK ? password_prepare(config, &(struct log){.level = LOG_ERROR}, error) : err;
}

/* A package may leave the console out. */
static enum err check_program(const struct config *config, enum program_kind kind,
                              struct buf *error)
{
    struct program program;
    if (!launch_needs_program(config, kind))
        return ERR_OK;
    if (launch_find_program(kind, &program) != ERR_OK) {
        if (kind == PROGRAM_WEBD)
            return ERR_OK;
        buf_printf(error, "sierradb-%s is missing: complete the installation\n",
                   launch_program_name(kind));
        return ERR_NOTFOUND;
    }
    const bool fits = process_try(program, true, error);
    if (!fits)
        buf_printf(error, ": complete the installation\n");
    close(program.fd);
    free(program.path);
    return fits ? ERR_OK : ERR_CONFIG;
}
