/* Starts child processes with libuv. */
#include "supervisor/node/process.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/config_keys.h"
#include "common/datadir_write.h"
#include "common/secret_file.h"
#include "proto/child.h"

#define CONFIG_FD 3
#define ENV_MAX   24
#define ARGS_MAX  20
#define TRY_MS    5000

struct process {
    uv_process_t handle;
    process_exit_fn *on_exit;
    void *ctx;
};

static void make_args(const struct process_spec *spec, bool has_opener, char *args[ARGS_MAX]);
static void make_env(const struct process_spec *spec, char *env[ENV_MAX]);
static uv_stdio_container_t *make_stdio(const struct process_spec *spec, int opener_fd,
                                        unsigned *ret_count);
static uv_stdio_container_t inherit(int fd);
static void on_process_exit(uv_process_t *handle, int64_t status, int signal_number);
static void free_process(uv_handle_t *handle);
static void compare_pid(uv_handle_t *handle, void *ctx);

static char *format(const char *pattern, ...) __attribute__((format(printf, 1, 2)));

static char *format(const char *pattern, ...)
{
    char *text;
    va_list args;
    va_start(args, pattern);
    ASSERT(vasprintf(&text, pattern, args) >= 0);
    va_end(args);
    return text;
}

struct process *process_start(uv_loop_t *loop, const struct process_spec *spec,
                              process_exit_fn *on_exit, void *ctx, const struct log *log)
{
    char *args[ARGS_MAX] = {0}, *env[ENV_MAX] = {0};
    unsigned count;
    const bool has_config = spec->config_fd >= 0;
    int opener_fd = has_config ? opener_start(&spec->opens) : -1;
    if (!has_config || (opener_fd < 0 && errno != 0)) {
        log_error(log, "process.spawn_failed", "exe=\"%s\" error=\"%s\"", spec->program.path,
                  has_config ? strerror(errno) : "too many open files, or too little memory");
        return NULL;
    }
    make_args(spec, opener_fd >= 0, args);
    make_env(spec, env);
    uv_stdio_container_t *stdio = make_stdio(spec, opener_fd, &count);
    /* Behind those that the child gets. It isn't closed by exec: what interprets a script, or the
     * code of another processor, reads it then. -1: there are too many, and uv_spawn fails. */
    int program_fd = fcntl(spec->program.fd, F_DUPFD, count);
    char *file = format("/proc/self/fd/%d", program_fd);
    uv_process_options_t options = {.file = file,
                                    .args = args,
                                    .env = env,
                                    .exit_cb = on_process_exit,
                                    .stdio = stdio,
                                    .stdio_count = (int)count};
    struct process *process = calloc(1, sizeof *process);
    ASSERT(process != NULL);
    process->on_exit = on_exit;
    process->ctx = ctx;
    process->handle.data = process;
    int error = uv_spawn(loop, &process->handle, &options);
    if (program_fd >= 0)
        close(program_fd);
    if (opener_fd >= 0)
        close(opener_fd);
    free(file);
    free(stdio);
    for (unsigned i = 0; args[i] != NULL; i++)
        free(args[i]);
    for (unsigned i = 0; env[i] != NULL; i++)
        free(env[i]);
    if (error == 0)
        return process;
    log_error(log, "process.spawn_failed", "exe=\"%s\" error=\"%s\"", spec->program.path,
              uv_strerror(error));
    uv_close((uv_handle_t *)&process->handle, free_process);
    return NULL;
}

/* --index first: `ps` shows which bucket it is. */
static void make_args(const struct process_spec *spec, bool has_opener, char *args[ARGS_MAX])
{
    char cluster_id[UUID_TEXT_LEN];
    unsigned count = 0;
    uuid_format(&spec->cluster_id, cluster_id);
    args[count++] = format("%s", spec->program.path);
    args[count++] = format("--index=%lu", spec->index);
    args[count++] = format("--boot=%lu", spec->boot);
    args[count++] = format("--supervisor-boot=%lu", spec->supervisor_boot);
    args[count++] = format("--age=%lu", spec->age_ms);
    args[count++] = format("--supervisor=%s", spec->link_path);
    args[count++] = format("--config-fd=%d", CONFIG_FD);
    args[count++] = format("--parent=%d", getpid());
    args[count++] = format("--cluster=%.*s", UUID_TEXT_LEN, cluster_id);
    args[count++] = format("--had-log=%d", spec->had_log);
    args[count++] = format("--format=%u", spec->format);
    args[count++] = format("--shelves=%u", spec->shelves.count);
    args[count++] = format("--ports=%u", spec->ports.count);
    args[count++] = format("--listed=%d", spec->listed);
    args[count++] = format("--sharers=%u", spec->sharers);
    args[count++] = format("--directory=%lu", spec->directory);
    if (spec->generation != 0)
        args[count++] = format("--generation=%lu", spec->generation);
    if (spec->is_unborn)
        args[count++] = format("--unborn");
    if (has_opener)
        args[count++] = format("--opener");
    ASSERT(count < ARGS_MAX);
}

/* What a child may need, and nothing that happened to be in the operator's shell. */
static void make_env(const struct process_spec *spec, char *env[ENV_MAX])
{
    static const char *const kept[] = {
        "PATH",         "LANG",          "LC_ALL",       "TZ",
        "ASAN_OPTIONS", "UBSAN_OPTIONS", "LSAN_OPTIONS", "ASAN_SYMBOLIZER_PATH"};
    unsigned count = 0;
    for (unsigned i = 0; i < sizeof kept / sizeof *kept; i++) {
        const char *value = getenv(kept[i]);
        if (value != NULL)
            env[count++] = format("%s=%s", kept[i], value);
    }
    static const char *const credentials[] = {"AWS_ACCESS_KEY_ID",
                                              "AWS_SECRET_ACCESS_KEY",
                                              "AWS_SESSION_TOKEN",
                                              "AWS_PROFILE",
                                              "AWS_ROLE_ARN",
                                              "AWS_ROLE_SESSION_NAME",
                                              "AWS_WEB_IDENTITY_TOKEN_FILE",
                                              "AWS_CONTAINER_CREDENTIALS_FULL_URI",
                                              "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
                                              "AWS_CONTAINER_AUTHORIZATION_TOKEN",
                                              "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"};
    for (unsigned i = 0; i < sizeof credentials / sizeof *credentials; i++) {
        const char *value = getenv(credentials[i]);
        if (value != NULL && spec->gets_credentials)
            env[count++] = format("%s=%s", credentials[i], value);
    }
    /* An arena for each thread would cost memory for nothing. */
    env[count++] = format("MALLOC_ARENA_MAX=2");
    ASSERT(count < ENV_MAX);
}

static uv_stdio_container_t *make_stdio(const struct process_spec *spec, int opener_fd,
                                        unsigned *ret_count)
{
    unsigned count = CONFIG_FD + 1;
    uv_stdio_container_t *stdio =
        calloc(count + spec->shelves.count + spec->ports.count + 1, sizeof *stdio);
    ASSERT(stdio != NULL);
    if (spec->input_fd != 0)
        stdio[0] = inherit(spec->input_fd);
    stdio[1] = inherit(STDOUT_FILENO);
    stdio[2] = inherit(STDERR_FILENO);
    stdio[CONFIG_FD] = inherit(spec->config_fd);
    for (unsigned i = 0; i < spec->shelves.count; i++)
        stdio[count++] = inherit(spec->shelves.list[i]);
    for (unsigned i = 0; i < spec->ports.count; i++)
        stdio[count++] = inherit(spec->ports.list[i]);
    if (opener_fd >= 0)
        stdio[count++] = inherit(opener_fd);
    *ret_count = count;
    return stdio;
}

static uv_stdio_container_t inherit(int fd)
{
    return (uv_stdio_container_t){.flags = UV_INHERIT_FD, .data.fd = fd};
}

void process_kill(struct process *process)
{
    process_signal(process, SIGKILL);
}

void process_signal(struct process *process, int number)
{
    uv_process_kill(&process->handle, number);
}

int process_pid(const struct process *process)
{
    return process->handle.pid;
}

static void on_process_exit(uv_process_t *handle, int64_t status, int signal_number)
{
    struct process *process = handle->data;
    char how[64];
    if (signal_number != 0)
        snprintf(how, sizeof how, "signal %d (%s)", signal_number, strsignal(signal_number));
    else
        snprintf(how, sizeof how, "exit %ld", (long)status);
    bool again = signal_number == 0 && status == CHILD_EXIT_AGAIN;
    process->on_exit(process->ctx, how, again);
    uv_close((uv_handle_t *)handle, free_process);
}

static void free_process(uv_handle_t *handle)
{
    free(handle->data);
}

/* The dead one that is looked for, and whether the loop knows it. */
struct known_pid {
    pid_t pid;
    bool known;
};

void process_reap_orphans(uv_loop_t *loop)
{
    siginfo_t dead = {0};
    while (waitid(P_ALL, 0, &dead, WEXITED | WNOHANG | WNOWAIT) == 0 && dead.si_pid != 0) {
        struct known_pid found = {.pid = dead.si_pid};
        uv_walk(loop, compare_pid, &found);
        if (found.known)
            return; /* the loop is about to wait for it; the rest has time */
        waitpid(dead.si_pid, NULL, WNOHANG);
        dead.si_pid = 0;
    }
}

static void compare_pid(uv_handle_t *handle, void *ctx)
{
    struct known_pid *found = ctx;
    if (handle->type == UV_PROCESS && uv_process_get_pid((uv_process_t *)handle) == found->pid)
        found->known = true;
}

enum err process_find_program(const char *name, const char *build_folder,
                              struct program *ret_program)
{
    char self[4096];
    ssize_t len = readlink("/proc/self/exe", self, sizeof self - 1);
    ASSERT(len > 0);
    self[len] = '\0';
    *strrchr(self, '/') = '\0';
    char *candidates[] = {
        format("%s/%s", self, name),
        format("%s/../%s/%s", self, build_folder, name),
        format("%s/../libexec/sierradb/%s", self, name),
        format("%s/%s", SIERRADB_LIBEXEC_DIR, name),
    };
    char *found = NULL;
    for (unsigned i = 0; i < sizeof candidates / sizeof *candidates; i++) {
        if (found == NULL && access(candidates[i], X_OK) == 0)
            found = realpath(candidates[i], NULL);
        free(candidates[i]);
    }
    int fd = found != NULL ? open(found, O_PATH | O_CLOEXEC) : -1;
    if (fd < 0) {
        free(found);
        return ERR_NOTFOUND;
    }
    *ret_program = (struct program){.path = found, .fd = fd};
    return ERR_OK;
}

/* Collects the program's output, or the reason why it didn't start. */
static void run_version(struct program program, char **env, char *output, size_t len_max)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        snprintf(output, len_max, "%s", strerror(errno));
        return;
    }
    const int fd = dup(program.fd); /* It outlasts the exec, as in process_start. */
    char *file = format("/proc/self/fd/%d", fd), option[] = "--version";
    posix_spawn_file_actions_t actions;
    pid_t pid;
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO);
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDERR_FILENO);
    const int error =
        posix_spawn(&pid, file, &actions, NULL, (char *[]){program.path, option, NULL}, env);
    posix_spawn_file_actions_destroy(&actions);
    free(file);
    close(fd);
    close(ends[1]);
    if (error != 0) {
        snprintf(output, len_max, "%s", strerror(error));
    } else {
        struct pollfd wanted = {.fd = ends[0], .events = POLLIN};
        for (ssize_t len = 0, more = 1; more > 0; len += more) {
            const int ready = (int)TEMP_FAILURE_RETRY(poll(&wanted, 1, TRY_MS));
            more = ready > 0 ? read(ends[0], output + len, len_max - (size_t)len) : 0;
        }
        kill(pid, SIGKILL);
        TEMP_FAILURE_RETRY(waitpid(pid, NULL, 0));
    }
    close(ends[0]);
}

bool process_try(struct program program, bool is_child, struct buf *why)
{
    char *env[ENV_MAX] = {0}, output[1024] = {0};
    make_env(&(struct process_spec){0}, env);
    run_version(program, is_child ? env : environ, output, sizeof output - 1);
    for (unsigned i = 0; env[i] != NULL; i++)
        free(env[i]);
    if (strstr(output, SIERRADB_VERSION "\n") != NULL)
        return true;
    output[strcspn(output, "\"\n")] = '\0';
    buf_printf(why, "%s doesn't run, or isn't of version %s (%.200s)", program.path,
               SIERRADB_VERSION, output[0] != '\0' ? output : "it prints nothing");
    return false;
}

/* proxy: in place of archive.proxy, the one secret that isn't netd's. */
static int seal_config(const struct config *config, bool secrets, char *proxy, struct span attached)
{
    static char instead[] = "only netd knows it";
    struct buf text = {0};
    struct config shown = *config;
    for (unsigned i = 0; !secrets && i < config_key_count; i++) {
        char **value = (char **)((char *)&shown + config_keys[i].offset);
        if (config_keys[i].type == CONFIG_secret && (*value)[0] != '\0')
            *value = instead;
    }
    shown.archive.proxy = proxy;
    config_print(&shown, &text);
    if (attached.len > 0) {
        buf_append_zeros(&text, 1);
        buf_append_span(&text, attached);
    }
    return process_seal(&text);
}

int process_seal(struct buf *bytes)
{
    int fd = memfd_create("sierradb-config", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    const int seals = F_SEAL_WRITE | F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL;
    if (fd >= 0 &&
        !(datadir_write_all(fd, buf_span(bytes)) && fcntl(fd, F_ADD_SEALS, seals) == 0)) {
        close(fd);
        fd = -1;
    }
    secret_release(bytes);
    return fd;
}

int process_config_fd(const struct config *config, bool secrets, struct span attached)
{
    static char none[] = "";
    return seal_config(config, secrets, none, attached);
}

int process_archived_config_fd(const struct config *config, struct span attached)
{
    return seal_config(config, false, config->archive.proxy, attached);
}

void process_read_result(int fd, struct buf *out)
{
    const off_t size = lseek(fd, 0, SEEK_END);
    if (size > 0 && pread(fd, buf_reserve(out, (size_t)size), (size_t)size, 0) == size)
        out->len += (size_t)size;
}
