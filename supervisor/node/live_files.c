/* Judges the live files with the code of the processes that use them. Those processes look only now
 * and then, and a small store may switch before they notice a change. */
#include "supervisor/node/live_files.h"

#include <sys/stat.h>
#include <unistd.h>

#include "archived/storage/access.h"
#include "netd/clients/users_file.h"
#include "netd/commands/act_table.h"
#include "netd/tls/certificate.h"
#include "supervisor/node/process.h"

static bool has_changed(struct live_files *files, const struct config *config);
static int copy_file(const char *path);
static void close_copies(int copies[static OPENER_COPIES]);
static bool check_users(const struct config *config, struct buf *error);
static bool check_archive(struct live_files *files, const struct config *config, struct buf *error);

void live_files_note_key(struct live_files *files, const struct config *config)
{
    struct buf ignored = {0};
    if (files->key_id == 0 && config->archive.key_file[0] != '\0')
        (void)check_archive(files, config, &ignored);
    buf_release(&ignored);
}

/* The copies are made first, so they are the files that pass if no status has changed meanwhile. */
void live_files_look(struct live_files *files, const struct config *config,
                     int copies[static OPENER_COPIES])
{
    struct buf *problem = &files->problem;
    if (!has_changed(files, config) && problem->len == 0)
        return;
    const struct opener_paths paths = opener_paths_of(config, true);
    int fresh[OPENER_COPIES];
    for (unsigned i = 0; i < OPENER_COPIES; i++)
        fresh[i] = copy_file(paths.of[i]);
    problem->len = 0;
    const bool serves =
        certificate_check(config, problem) == ERR_OK && check_users(config, problem);
    if (serves)
        (void)check_archive(files, config, problem);
    problem->len = min_u64(problem->len, LIVE_FILES_PROBLEM_BYTES_MAX);
    if (has_changed(files, config)) {
        files->seen.len = 0;
    } else if (serves) {
        close_copies(copies);
        memcpy(copies, fresh, sizeof fresh);
        return;
    }
    close_copies(fresh);
}

void live_files_forget(struct live_files *files, int copies[static OPENER_COPIES])
{
    files->problem.len = files->seen.len = 0;
    close_copies(copies);
}

static bool has_changed(struct live_files *files, const struct config *config)
{
    const struct opener_paths lists[] = {opener_paths_of(config, true),
                                         opener_paths_of_archive(config)};
    struct buf now = {0};
    for (unsigned i = 0; i < 2 * OPENER_FILES; i++) {
        const char *path = lists[i / OPENER_FILES].of[i % OPENER_FILES];
        struct stat file = {0};
        if (path != NULL && path[0] != '\0')
            (void)stat(path, &file);
        buf_printf(&now, "%lu %lu %ld %ld.%ld\n", file.st_dev, file.st_ino, file.st_size,
                   file.st_ctim.tv_sec, file.st_ctim.tv_nsec);
    }
    const bool is_same = span_equal(buf_span(&now), buf_span(&files->seen));
    buf_release(&files->seen);
    files->seen = now;
    return !is_same;
}

/* Returns a sealed file in memory with the mode that a secret's file needs, or 0. */
static int copy_file(const char *path)
{
    struct stat status;
    struct buf bytes = {0};
    const int fd = opener_open(NULL, OPENER_FILES, path);
    if (fd < 0)
        return 0;
    if (fstat(fd, &status) == 0 && S_ISREG(status.st_mode) && status.st_size <= USERS_BYTES_MAX)
        process_read_result(fd, &bytes);
    close(fd);
    const int copy = process_seal(&bytes);
    (void)fchmod(copy, 0400);
    return copy < 0 ? 0 : copy;
}

static void close_copies(int copies[static OPENER_COPIES])
{
    for (unsigned i = 0; i < OPENER_COPIES; i++) {
        if (copies[i] > 0)
            close(copies[i]);
        copies[i] = 0;
    }
}

static bool check_users(const struct config *config, struct buf *error)
{
    const char *path = config->network.users_file;
    struct users_file file = {0};
    struct buf why = {0};
    if (path[0] != '\0' &&
        users_file_read(config, NULL, &command_acts, &(struct stat){0}, &file, &why) != ERR_OK)
        buf_printf(error, "network.users_file: %s: %.*s", path, (int)why.len,
                   (const char *)why.ptr);
    if (file.users != NULL)
        users_free(file.users);
    buf_release(&why);
    return error->len == 0;
}

static bool check_archive(struct live_files *files, const struct config *config, struct buf *error)
{
    struct access access;
    if (config->archive.url[0] == '\0')
        return true;
    access_init(&access, config, NULL);
    const bool is_read = access_load(&access, error);
    if (files->key_id == 0)
        files->key_id = access.key.id;
    if (is_read && access.key.id != files->key_id)
        buf_printf(error,
                   "archive.key_file: %s has another key than the one in use: put that back, or "
                   "reload the node",
                   config->archive.key_file);
    access_release(&access);
    return error->len == 0;
}
