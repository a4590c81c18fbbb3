/* Checks what a start needs of this machine, beyond valid settings: the other programs, the ports,
 * the limit of open files, and the secrets in the data directory. The node that asks still runs, so
 * its own ports count as free. */
#include "supervisor/check_reload.h"

#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/layout.h"
#include "common/resources.h"
#include "proto/client/control.h"
#include "supervisor/node/allowance.h"
#include "supervisor/node/datadir.h"
#include "supervisor/node/launch.h"
#include "supervisor/node/password.h"

static enum err check_settings(struct config *config, const char *running_dir, struct buf *error);
static enum err check_program(const struct config *config, enum program_kind kind,
                              struct buf *error);
static bool has_this_version(char *path);

bool check_reload(struct config *config)
{
    /* NOLINTBEGIN(concurrency-mt-unsafe): there is only one thread */
    const char *running_dir = getenv(RELOAD_DIR);
    const char *own_ports = getenv(RELOAD_PORTS);
    /* NOLINTEND(concurrency-mt-unsafe) */
    if (running_dir == NULL || own_ports == NULL)
        return true;
    struct buf error = {0};
    enum err err = check_settings(config, running_dir, &error);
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
static enum err check_settings(struct config *config, const char *running_dir, struct buf *error)
{
    struct stat running;
    struct stat wanted;
    if (stat(running_dir, &running) != 0 || stat(config->dir, &wanted) != 0 ||
        running.st_dev != wanted.st_dev || running.st_ino != wanted.st_ino ||
        access(layout_path(config->run_dir, CONTROL_SOCKET).text, F_OK) != 0) {
        buf_printf(error,
                   "dir and run_dir: expected those of the running node, got %s and %s: to change "
                   "them, stop the node and start it\n",
                   config->dir, config->run_dir);
        return ERR_CONFIG;
    }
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
    if ((kind == PROGRAM_WEBD && config->http.address[0] == '\0') ||
        (kind == PROGRAM_ARCHIVED && config->archive.url[0] == '\0'))
        return ERR_OK;
    if (launch_find_program(kind, &program) != ERR_OK) {
        if (kind == PROGRAM_WEBD)
            return ERR_OK;
        buf_printf(error, "sierradb-%s is missing: complete the installation\n",
                   launch_program_name(kind));
        return ERR_NOTFOUND;
    }
    const bool fits = has_this_version(program.path);
    if (!fits)
        buf_printf(error, "%s doesn't run, or isn't of version %s: complete the installation\n",
                   program.path, SIERRADB_VERSION);
    close(program.fd);
    free(program.path);
    return fits ? ERR_OK : ERR_CONFIG;
}

static bool has_this_version(char *path)
{
    char option[] = "--version";
    char *const args[] = {path, option, NULL};
    const int fd = memfd_create("sierradb-version", MFD_CLOEXEC);
    posix_spawn_file_actions_t actions;
    pid_t pid;
    struct buf output = {0};
    posix_spawn_file_actions_init(&actions);
    if (posix_spawn_file_actions_adddup2(&actions, fd, STDOUT_FILENO) == 0 &&
        posix_spawn_file_actions_adddup2(&actions, fd, STDERR_FILENO) == 0 &&
        posix_spawn(&pid, path, &actions, NULL, args, environ) == 0 && waitpid(pid, NULL, 0) == pid)
        process_read_result(fd, &output);
    const bool is_same = span_equal(buf_span(&output), span_str(SIERRADB_VERSION "\n"));
    posix_spawn_file_actions_destroy(&actions);
    buf_release(&output);
    close(fd);
    return is_same;
}
