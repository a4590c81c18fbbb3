/* The entry point of sierradb-archived, which uploads the logs of the buckets that its node leads
 * to the archive (docs/operate/archive.md). The command line also starts it for single tasks, so
 * that no other program links an HTTP client.
 *
 * A message that is attached to the configuration chooses the mode. Without one it serves the node.
 * A task is run once. A split's plan makes it upload the new buckets that the split is building.
 * The directories are made before the process enters its sandbox. */
#include <curl/curl.h>
#include <malloc.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include "archived/ship/cache.h"
#include "archived/ship/daemon.h"
#include "archived/tools/tools.h"
#include "common/archive_url.h"
#include "common/cli/output.h"
#include "common/priority.h"
#include "common/sandbox.h"
#include "proto/child.h"
#include "proto/split.h"

/* Larger blocks go back to the system when they are freed. */
#define MMAP_BYTES_MIN (4 << 20)

struct program {
    struct child_args args;
    struct config config;
    struct log log;
    struct opener opener;
    struct access access;
};

static int run_task(struct archive *archive, const struct log *log)
{
    switch ((enum archive_task_kind)archive->task->task) {
    case ARCHIVE_TASK_DESCRIBE:
    case ARCHIVE_TASK_UNPACK:
        return unpack_run(archive, log);
    case ARCHIVE_TASK_VERIFY:
        return check_run(archive);
    case ARCHIVE_TASK_LIST:
        return generations_list(archive);
    case ARCHIVE_TASK_REMOVE:
        return generations_remove(archive);
    case ARCHIVE_TASK_SURVEY:
        return survey_run(archive);
    }
    return EXIT_FAILURE;
}

static int serve_task(struct program *program, const struct msg_archive_task *task)
{
    /* The exit status of `verify` is 1 for corruption, and 2 if the check couldn't be made. */
    int status = task->task == ARCHIVE_TASK_VERIFY ? 2 : EXIT_FAILURE;
    struct buf text = {0};
    output_guard(status);
    buf_append_span(&text, task->dir);
    buf_append_zeros(&text, 1);
    sandbox_enter_archived(&program->config, NULL, task->dir.len > 0 ? (char *)text.ptr : NULL,
                           &program->log);
    text.len = 0;
    if (access_load(&program->access, &text)) {
        struct archive archive = {
            .task = task, .access = &program->access, .storage = storage_open(&program->access)};
        archive.storage->is_patient = true;
        status = run_task(&archive, &program->log);
        archive_forget(&archive);
        storage_close(archive.storage);
    } else {
        fprintf(stderr, "sierradb: %.*s\n", (int)text.len, (char *)text.ptr);
    }
    buf_release(&text);
    return status;
}

/* A missing directory may be on a disk that isn't mounted, and a new one in its place would confirm
 * uploads and erasures that the true archive lacks. So only the path's last part is made, and only
 * until this node has seen it. */
static void find_directory(const struct config *config, struct access *access)
{
    if (!cache_read_url(config, &access->device))
        (void)mkdir(config->archive.url, 0700);
    const uint64_t device = directory_device(access);
    if (device != 0 && device != access->device) {
        cache_write_url(config, device);
        access->device = device;
    }
}

static int serve_node(struct program *program, const struct msg_split_plan *plan)
{
    const struct config *config = &program->config;
    const struct layout_path buckets = layout_path(config->dir, "buckets");
    const struct layout_path cache = layout_path(config->dir, CACHE_DIR);
    priority_low_thread(); /* and all that it starts */
    if (plan != NULL || access(layout_path(config->dir, "meta.json").text, F_OK) == 0) {
        (void)mkdir(buckets.text, 0700);
        (void)mkdir(cache.text, 0700);
    }
    if (plan == NULL && !archive_url_is_s3(config->archive.url))
        find_directory(config, &program->access);
    const uint64_t stamp = daemon_stamp(config);
    sandbox_enter_archived(config, buckets.text, cache.text, &program->log);
    return daemon_run(&program->access, &program->args.cluster_id, stamp, plan, &program->log);
}

/* The children of a split are a store of their own, below SPLIT_DIR_NEXT. */
static int serve_children(struct program *program, const struct msg_split_plan *plan)
{
    struct config *config = &program->config;
    ASSERT(split_plan_is_valid(plan));
    (void)cache_read_url(config, &program->access.device);
    config->bucket.count = (uint32_t)plan->children;
    config_enter_folder(config, SPLIT_DIR_NEXT);
    (void)snprintf(program->log.proc, sizeof program->log.proc, "staged-archived");
    return serve_node(program, plan);
}

int main(int argc, char **argv)
{
    struct program program;
    sigset_t signals;
    sigemptyset(&signals);
    /* The supervisor wakes this process by SIGURG, which daemon.c reads from a signalfd. */
    sigaddset(&signals, SIGURG);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    child_init(argc, argv, "archived", &program.args, &program.config, &program.log);
    (void)mallopt(M_MMAP_THRESHOLD, MMAP_BYTES_MIN);
    tzset();
    ASSERT(curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK);
    program.opener = (struct opener){.fd = program.args.opener_fd};
    access_init(&program.access, &program.config, &program.opener);
    struct span attached = buf_span(&program.args.attached);
    struct msg msg;
    const bool has_msg = attached.len > 0 && msg_unpack(&attached, &msg) == ERR_OK;
    int status;
    if (has_msg && msg.tag == TAG_archive_task)
        status = serve_task(&program, &msg.u.archive_task);
    else if (has_msg && msg.tag == TAG_split_plan)
        status = serve_children(&program, &msg.u.split_plan);
    else
        status = serve_node(&program, NULL);
    (void)fflush(stdout);
    _exit(status); /* other threads may still work */
}
