/* Runs sierradb-archived as a child for one task, which travels with the child's configuration. The
 * child writes to the same terminal, and ends if this process does. A result comes back in a memory
 * file. */
#include "supervisor/operator/tasks.h"

#include <dirent.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/archive_url.h"
#include "common/assert.h"
#include "common/generation.h"
#include "common/layout.h"
#include "supervisor/node/meta.h"
#include "supervisor/node/process.h"

#define EXIT_NOT_RUN 2

/* Cuts a generation off the end of a URL, and returns it, or GENERATION_NONE. */
static uint64_t take_generation(char *url)
{
    uint64_t generation;
    size_t len = strlen(url);
    while (len > 1 && url[len - 1] == '/')
        url[--len] = '\0';
    char *slash = strrchr(url + (archive_url_is_s3(url) ? strlen(ARCHIVE_S3_SCHEME) : 0), '/');
    if (slash == NULL || slash == url || !generation_parse(slash + 1, &generation))
        return GENERATION_NONE;
    *slash = '\0';
    return generation;
}

bool tasks_is_archive(const char *text)
{
    if (archive_url_is_s3(text))
        return true;
    DIR *dir = access(layout_path(text, "meta.json").text, F_OK) != 0 ? opendir(text) : NULL;
    if (dir == NULL)
        return false;
    struct layout_path path = layout_path(text, "");
    bool is_archive = take_generation(path.text) != GENERATION_NONE;
    uint64_t generation;
    for (const struct dirent *entry; !is_archive && (entry = readdir(dir)) != NULL;)
        is_archive = generation_parse(entry->d_name, &generation);
    closedir(dir);
    return is_archive;
}

bool tasks_set_url(struct config *config, const char *text, uint64_t *ret_generation)
{
    struct buf error = {0};
    char *url = strdup(text);
    ASSERT(url != NULL);
    *ret_generation = take_generation(url);
    const bool is_set =
        config_set(config, "archive.url", url, "the command line", &error) == ERR_OK &&
        config_finish_archive(config, &error) == ERR_OK;
    if (!is_set)
        fprintf(stderr, "sierradb: %.*s", (int)error.len, (char *)error.ptr);
    buf_release(&error);
    free(url);
    return is_set;
}

static void on_task_exit(void *ctx, const char *how, bool)
{
    if (strncmp(how, "exit ", strlen("exit ")) == 0)
        *(int *)ctx = (int)strtol(how + strlen("exit "), NULL, 10);
    else
        fprintf(stderr, "sierradb: sierradb-archived ended by %s\n", how);
}

static int run(const struct config *config, const struct msg_archive_task *task, int input_fd)
{
    const struct log log = {.level = LOG_WARN, .proc = "sierradb"};
    struct process_spec spec = {.link_path = "",
                                .gets_credentials = true,
                                .opens = opener_paths_of_archive(config),
                                .input_fd = input_fd};
    struct buf attached = {0};
    uv_loop_t loop;
    int status = EXIT_NOT_RUN;
    if (process_find_program("sierradb-archived", "archived", &spec.program) != ERR_OK) {
        fprintf(stderr,
                "sierradb: sierradb-archived is missing: expected it beside this program or "
                "in " SIERRADB_LIBEXEC_DIR "\n");
        return status;
    }
    msg_pack_archive_task(&attached, task);
    spec.config_fd = process_archived_config_fd(config, buf_span(&attached));
    ASSERT(uv_loop_init(&loop) == 0);
    (void)process_start(&loop, &spec, on_task_exit, &status, &log);
    uv_run(&loop, UV_RUN_DEFAULT);
    uv_loop_close(&loop);
    close(spec.config_fd);
    close(spec.program.fd);
    free(spec.program.path);
    buf_release(&attached);
    return status;
}

int tasks_run(const struct config *config, const struct msg_archive_task *task)
{
    return run(config, task, 0);
}

int tasks_ask(const struct config *config, const struct msg_archive_task *task, struct buf *result)
{
    const int fd = memfd_create("sierradb-task", MFD_CLOEXEC);
    if (fd <= 0) {
        perror("sierradb: memfd_create");
        return EXIT_NOT_RUN;
    }
    const int status = run(config, task, fd);
    result->len = 0;
    process_read_result(fd, result);
    close(fd);
    return status;
}

uint64_t tasks_read_generation(const char *dir, struct msg_archive_task *task)
{
    struct meta *meta;
    struct buf ignored = {0};
    uint64_t generation = GENERATION_NONE;
    if (meta_read(dir, &meta, &ignored) == ERR_OK) {
        generation = meta->generation;
        task->own_bucket_count = meta->bucket_count;
        task->next_generation = meta->split.plan.next_generation;
        task->is_plan_open = split_is_open(&meta->split);
        meta_close(meta);
    }
    buf_release(&ignored);
    return generation;
}

static bool has_url(const struct config *config)
{
    if (config->archive.url[0] == '\0')
        fprintf(stderr, "sierradb: archive.url isn't set: name the node's configuration with "
                        "--config, or set SIERRADB_ARCHIVE_URL\n");
    return config->archive.url[0] != '\0';
}

int tasks_run_command(const struct options *options, const char *url, struct msg_archive_task task)
{
    struct config config = {0};
    int status = task.task == ARCHIVE_TASK_VERIFY ? EXIT_NOT_RUN : EXIT_FAILURE;
    task.json = options_get(options, "json") != NULL;
    if (options_load_config(options, &config) == ERR_OK &&
        (url != NULL ? tasks_set_url(&config, url, &task.generation) : has_url(&config))) {
        task.own_generation =
            url == NULL ? tasks_read_generation(config.dir, &task) : GENERATION_NONE;
        if (task.task == ARCHIVE_TASK_REMOVE && task.own_generation == GENERATION_NONE)
            fprintf(stderr,
                    "sierradb: %s has no store, so that generation may be the only backup. "
                    "Nothing was removed.\n",
                    config.dir);
        else
            status = tasks_run(&config, &task);
    }
    config_release(&config);
    return status;
}
