/* Writes and reads the handover of a restart.
 *
 * Only the program that wrote a handover ever reads it, so its layout has no version. It is a
 * struct handover, followed by NUL-terminated strings:
 * 1. the path of each program;
 * 2. the settings: their YAML, and for each key a digit for its origin, with the place that gave
 * it;
 * 3. the value in force of each key for secrets.
 *
 * The new process recognises the file as it does a port, by its own id as the owner (F_SETOWN). */
#include "supervisor/node/launch.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/auxv.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/config_keys.h"
#include "common/layout.h"
#include "common/secret_file.h"
#include "proto/split.h"
#include "supervisor/node/datadir.h"

struct handover {
    char installed[PATH_MAX];
    int program_fds[PROGRAM_KINDS];
    int copies[OPENER_COPIES];
    bool was_ready;
};

static bool check_program(struct program program, bool is_child, bool executes, struct buf *why);
static bool check_writable(const char *path, bool may_lack, struct buf *why);
static void find_installed(struct launch *launch);
static void list_descriptors(struct buf *fds);
static void read_handover(struct launch *launch, int fd);
static bool is_handed_over(const struct launch *launch, int fd);
static bool is_for_secret(const struct config_key *key);
static void put_string(struct buf *out, const char *text);
static const char *take_string(const char **rest);

void launch_init(struct launch *launch, int argc, char **argv)
{
    *launch = (struct launch){.argv = (char **)calloc((size_t)argc + 1, sizeof *argv)};
    ASSERT(launch->argv != NULL);
    memcpy((void *)launch->argv, (void *)argv, (size_t)argc * sizeof *argv); /* getopt sorts them */
    find_installed(launch);
    struct buf list = {0};
    list_descriptors(&list);
    const int *fds = BUF_ITEMS(int, &list);
    for (size_t i = 0; i < BUF_COUNT(int, &list); i++) {
        if (fcntl(fds[i], F_GETOWN) == getpid() && fcntl(fds[i], F_GET_SEALS) > F_SEAL_SEAL)
            read_handover(launch, fds[i]);
    }
    /* Descriptors that a careless parent left open must not reach the children. */
    for (size_t i = 0; i < BUF_COUNT(int, &list); i++) {
        if (is_handed_over(launch, fds[i]) || ports_inherit(&launch->kept, fds[i]))
            (void)fcntl(fds[i], F_SETFD, FD_CLOEXEC);
        else
            close(fds[i]);
    }
    buf_release(&list);
}

void launch_release(struct launch *launch)
{
    for (unsigned i = 0; i < PROGRAM_KINDS; i++)
        free(launch->programs[i].path);
    secret_release(&launch->settings);
    free((void *)launch->argv);
}

static void ignore_signal(int)
{
}

/* The handler is for a start that unblocks its signals early. SIG_IGN would drop a pending one. */
void launch_defer_reload(void)
{
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGUSR2);
    pthread_sigmask(SIG_BLOCK, &signals, NULL);
    (void)signal(SIGUSR2, ignore_signal);
}

/* config_finish isn't repeated, because it looks at files. */
void launch_take_config(const struct launch *launch, struct config *ret_config)
{
    const char *rest = (const char *)launch->settings.ptr;
    struct buf error = {0};
    config_init(ret_config);
    ASSERT(config_parse(ret_config, span_str(take_string(&rest)), "handover", &error) == ERR_OK);
    for (unsigned i = 0; i < config_key_count; i++) {
        const char *text = take_string(&rest);
        config_set_origin(ret_config, &config_keys[i], (enum config_origin)(text[0] - '0'),
                          text[1] != '\0' ? text + 1 : NULL);
    }
    for (const struct config_key *key = config_keys; key < config_keys + config_key_count; key++) {
        if (!is_for_secret(key))
            continue;
        char **value = (char **)(void *)((char *)ret_config + key->offset);
        free(*value);
        *value = strdup(take_string(&rest));
        ASSERT(*value != NULL);
    }
}

void launch_record(struct launch *launch, const struct config *config)
{
    secret_release(&launch->settings);
    config_print(config, &launch->settings);
    put_string(&launch->settings, "");
    for (const struct config_key *key = config_keys; key < config_keys + config_key_count; key++) {
        const char *where = config_where_of(config, key->section, key->name);
        buf_printf(&launch->settings, "%u", config_origin_of(config, key->section, key->name));
        put_string(&launch->settings, where != NULL ? where : "");
    }
    /* A missing program has no path, and is reported where it is needed. */
    for (enum program_kind kind = 0; kind < PROGRAM_KINDS && !launch->is_restart; kind++)
        (void)!launch_find_program(kind, &launch->programs[kind]);
}

void launch_restart(const struct launch *launch, const struct config *in_force)
{
    struct buf bytes = {0};
    struct handover head = {.was_ready = launch->was_ready};
    memcpy(head.installed, launch->installed, sizeof head.installed);
    for (unsigned i = 0; i < PROGRAM_KINDS; i++) {
        const struct program *program = &launch->programs[i];
        head.program_fds[i] = program->path != NULL ? program->fd : -1;
        (void)fcntl(head.program_fds[i], F_SETFD, 0);
    }
    for (unsigned i = 0; i < OPENER_COPIES; i++) {
        head.copies[i] = launch->copies[i];
        (void)fcntl(head.copies[i], F_SETFD, 0);
    }
    buf_append(&bytes, &head, sizeof head);
    for (unsigned i = 0; i < PROGRAM_KINDS; i++)
        put_string(&bytes, launch->programs[i].path != NULL ? launch->programs[i].path : "");
    buf_append_span(&bytes, buf_span(&launch->settings));
    for (const struct config_key *key = config_keys; key < config_keys + config_key_count; key++) {
        if (is_for_secret(key))
            put_string(&bytes,
                       *(char *const *)(const void *)((const char *)in_force + key->offset));
    }
    const int fd = process_seal(&bytes);
    if (fcntl(fd, F_SETOWN, getpid()) == 0 && fcntl(fd, F_SETFD, 0) == 0)
        execv(LAUNCH_RUNNING_PROGRAM, launch->argv);
}

bool launch_check(const struct launch *launch, const struct config *config, bool executes,
                  struct buf *why)
{
    char path[PATH_MAX] = {0};
    (void)!readlink(LAUNCH_RUNNING_PROGRAM, path, sizeof path - 1);
    const struct program own = {path, open(LAUNCH_RUNNING_PROGRAM, O_PATH | O_CLOEXEC)};
    bool is_fine = launch_check_dirs(config->dir, config->run_dir, why) &&
                   check_program(own, false, executes, why);
    close(own.fd);
    for (enum program_kind kind = 0; kind < PROGRAM_KINDS && is_fine; kind++) {
        if (launch->programs[kind].path != NULL && launch_needs_program(config, kind))
            is_fine = check_program(launch->programs[kind], true, executes, why);
    }
    return is_fine;
}

/* A start writes or renames each of these names, if it exists. */
bool launch_check_dirs(const char *dir, const char *run_dir, struct buf *why)
{
    static const char *const names[] = {"lock", "boot", "buckets", SPLIT_DIR_NEXT,
                                        (SPLIT_DIR_NEXT "/buckets")};
    bool is_fine = check_writable(dir, false, why);
    for (unsigned i = 0; i < sizeof names / sizeof *names && is_fine; i++)
        is_fine = check_writable(layout_path(dir, names[i]).text, true, why);
    if (is_fine && datadir_make(run_dir, why) != ERR_OK) {
        why->len--; /* the line's end */
        return false;
    }
    return is_fine && check_writable(run_dir, false, why) &&
           check_writable(layout_path(run_dir, "lock").text, true, why);
}

bool launch_needs_program(const struct config *config, enum program_kind kind)
{
    return (kind != PROGRAM_WEBD || config->http.address[0] != '\0') &&
           (kind != PROGRAM_ARCHIVED || config->archive.url[0] != '\0');
}

enum err launch_find_program(enum program_kind kind, struct program *ret_program)
{
    char name[32];
    (void)snprintf(name, sizeof name, "sierradb-%s", launch_program_name(kind));
    return process_find_program(name, launch_program_name(kind), ret_program);
}

const char *launch_program_name(enum program_kind kind)
{
    static const char *const names[PROGRAM_KINDS] = {"netd", "bucketd", "webd", "archived"};
    return names[kind];
}

static bool check_program(struct program program, bool is_child, bool executes, struct buf *why)
{
    char path[32];
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", program.fd);
    return (!executes && access(path, X_OK) == 0) || process_try(program, is_child, why);
}

static bool check_writable(const char *path, bool may_lack, struct buf *why)
{
    if (access(path, R_OK | W_OK) == 0 || (may_lack && errno == ENOENT))
        return true;
    buf_printf(why, "%s can't be written (%s)", path, strerror(errno));
    return false;
}

/* The kernel keeps the path that was given to exec. A path that leads through a descriptor or to
 * the running file says nothing about the installation. */
static void find_installed(struct launch *launch)
{
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): getauxval returns addresses as numbers */
    const char *path = (const char *)getauxval(AT_EXECFN);
    if (path == NULL || strncmp(path, "/proc/", 6) == 0 || strncmp(path, "/dev/fd/", 8) == 0) {
        path = launch->argv[0];
        (void)prctl(PR_SET_NAME, program_invocation_short_name); /* `ps` would show "exe" */
    }
    char *cwd = get_current_dir_name(); /* The path keeps its links, if $PWD has them. */
    if (path != NULL && path[0] == '/')
        (void)snprintf(launch->installed, PATH_MAX, "%s", path);
    else if (path != NULL && cwd != NULL && strchr(path, '/') != NULL)
        (void)snprintf(launch->installed, PATH_MAX, "%s/%s", cwd, path);
    else if (realpath(LAUNCH_RUNNING_PROGRAM, launch->installed) == NULL)
        (void)snprintf(launch->installed, PATH_MAX, LAUNCH_RUNNING_PROGRAM);
    free(cwd);
}

/* Appends the open descriptors from 3 on. Without /proc, it closes them instead. */
static void list_descriptors(struct buf *fds)
{
    DIR *dir = opendir("/proc/self/fd");
    if (dir == NULL) {
        close_range(STDERR_FILENO + 1, ~0U, 0);
        return;
    }
    /* NOLINTNEXTLINE(concurrency-mt-unsafe): there is only one thread yet */
    for (const struct dirent *entry; (entry = readdir(dir)) != NULL;) {
        const int fd = (int)strtol(entry->d_name, NULL, 10);
        if (fd > STDERR_FILENO && fd != dirfd(dir))
            BUF_PUSH(int, fds, fd);
    }
    closedir(dir);
}

/* Leaves parts 2 and 3 in launch->settings, for launch_take_config. */
static void read_handover(struct launch *launch, int fd)
{
    struct buf *bytes = &launch->settings;
    struct handover head;
    process_read_result(fd, bytes);
    ASSERT(bytes->len > sizeof head);
    memcpy(&head, bytes->ptr, sizeof head);
    memcpy(launch->installed, head.installed, sizeof head.installed);
    memcpy(launch->copies, head.copies, sizeof head.copies);
    launch->is_restart = true;
    launch->was_ready = head.was_ready;
    const char *rest = (const char *)bytes->ptr + sizeof head;
    for (unsigned i = 0; i < PROGRAM_KINDS; i++) {
        const char *path = take_string(&rest);
        if (path[0] != '\0')
            launch->programs[i] = (struct program){.path = strdup(path), .fd = head.program_fds[i]};
    }
    buf_consume(bytes, (size_t)(rest - (const char *)bytes->ptr));
}

static bool is_handed_over(const struct launch *launch, int fd)
{
    for (unsigned i = 0; i < PROGRAM_KINDS; i++) {
        if (launch->programs[i].path != NULL && launch->programs[i].fd == fd)
            return true;
    }
    for (unsigned i = 0; i < OPENER_COPIES; i++) {
        if (launch->copies[i] == fd)
            return true;
    }
    return false;
}

/* The keys for a secret's file count too, because they tell netd that the secret is a file's line.
 */
static bool is_for_secret(const struct config_key *key)
{
    return key->type == CONFIG_secret || key == config_key_find("cluster", "secret_file") ||
           key == config_key_find("network", "password_file");
}

static void put_string(struct buf *out, const char *text)
{
    buf_append(out, text, strlen(text) + 1);
}

static const char *take_string(const char **rest)
{
    const char *text = *rest;
    *rest += strlen(text) + 1;
    return text;
}
