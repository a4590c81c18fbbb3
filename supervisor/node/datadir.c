/* The data directory's locks, its run directory, and numbers that are used only once. */
#include "supervisor/node/datadir.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/layout.h"
#include "common/limits.h"
#include "supervisor/node/original.h"

/* Numbers are reserved on disk in steps: one sync for so many. */
#define NUMBER_STEP 100u
/* Whoever reads JSON can hold them. In microseconds it is the year 2255. */
#define NUMBER_MAX (1ull << 53)
/* A file with a higher number is corrupt, and the node would soon run out of numbers. */
#define NUMBER_START_MAX (NUMBER_MAX - UINT32_MAX)

struct datadir {
    int lock_fd, run_lock_fd;
    int number_fd;
    uint64_t number, number_reserved;
};

static enum err make_dir(const char *path, mode_t mode, struct buf *error);
static enum err check_owners(const struct config *config, struct buf *error);
static enum err check_owners_in(const struct config *config, const char *dir, const char *name,
                                struct buf *error);
static enum err check_owner(const struct config *config, const char *path, bool deep,
                            struct buf *error);
static void print_user(uid_t uid, struct buf *out);
static void print_word(const char *text, struct buf *out);
static enum err check_content(const struct config *config, struct buf *error);
static void remove_leftover(const char *dir);
static bool is_of_first_start(const struct config *config, const char *name);
static enum err close_dir(const char *path, struct buf *error);
static enum err lock_dir(const char *dir, int *ret_fd, struct buf *error);
static enum err check_apart(const struct config *config, struct buf *error);
static enum err open_numbers(struct datadir *datadir, const char *dir, struct buf *error);
static enum err read_number(int fd, const char *name, uint64_t *ret_number, struct buf *error);
static bool reserve_numbers(struct datadir *datadir);

static enum err fail(struct buf *error, const char *path, const char *what)
{
    buf_printf(error, "%s: %s: %s\n", path, what, strerror(errno));
    return ERR_IO;
}

enum err datadir_open(const struct config *config, struct datadir **ret_datadir, struct buf *error)
{
    struct datadir *datadir = calloc(1, sizeof *datadir);
    ASSERT(datadir != NULL);
    datadir->lock_fd = datadir->run_lock_fd = datadir->number_fd = -1;
    enum err err = datadir_check_run_dir(config, error);
    if (err == ERR_OK)
        err = original_refuse_data(config->dir, error);
    if (err == ERR_OK)
        err = make_dir(config->dir, 0700, error);
    if (err == ERR_OK)
        err = check_owners(config, error);
    if (err == ERR_OK)
        err = check_content(config, error);
    if (err == ERR_OK)
        err = close_dir(config->dir, error);
    if (err == ERR_OK)
        err = lock_dir(config->dir, &datadir->lock_fd, error);
    if (err == ERR_OK)
        err = make_dir(config->run_dir, 0700, error);
    if (err == ERR_OK)
        err = check_apart(config, error);
    if (err == ERR_OK && chmod(config->run_dir, 0700) != 0)
        err = fail(error, config->run_dir, "chmod 0700");
    /* Two nodes may have been given one run directory for two data directories. */
    if (err == ERR_OK)
        err = lock_dir(config->run_dir, &datadir->run_lock_fd, error);
    /* Those of a node that ended without tidying up: the lock is ours, and every path is used by
     * one incarnation only. */
    if (err == ERR_OK)
        datadir_remove_sockets(config->run_dir, "");
    if (err == ERR_OK)
        err = open_numbers(datadir, config->dir, error);
    if (err == ERR_OK)
        *ret_datadir = datadir;
    else
        datadir_close(datadir);
    return err;
}

void datadir_close(struct datadir *datadir)
{
    int fds[] = {datadir->number_fd, datadir->run_lock_fd, datadir->lock_fd};
    for (unsigned i = 0; i < sizeof fds / sizeof *fds; i++) {
        if (fds[i] >= 0)
            close(fds[i]);
    }
    free(datadir);
}

bool datadir_is_at(const struct datadir *datadir, const char *dir)
{
    struct stat held;
    struct stat named;
    return fstat(datadir->lock_fd, &held) == 0 &&
           stat(layout_path(dir, "lock").text, &named) == 0 && held.st_dev == named.st_dev &&
           held.st_ino == named.st_ino;
}

enum err datadir_make(const char *path, struct buf *error)
{
    return make_dir(path, 0700, error);
}

enum err datadir_remove(const char *path, struct buf *error)
{
    char *paths[] = {(char *)(uintptr_t)path, NULL};
    FTS *files = fts_open(paths, FTS_PHYSICAL | FTS_NOCHDIR, NULL);
    ASSERT(files != NULL);
    enum err err = ERR_OK;
    for (FTSENT *file; err == ERR_OK && (file = fts_read(files)) != NULL;) {
        if (file->fts_info == FTS_D || (file->fts_info == FTS_NS && file->fts_errno != EIO))
            continue;
        if (remove(file->fts_accpath) != 0)
            err = fail(error, file->fts_path, "remove");
    }
    fts_close(files);
    return err;
}

/* With its parents. */
static enum err make_dir(const char *path, mode_t mode, struct buf *error)
{
    char *copy = strdup(path);
    ASSERT(copy != NULL && copy[0] == '/');
    enum err err = ERR_OK;
    for (char *end = copy; err == ERR_OK && *end != '\0';) {
        end = strchrnul(end + 1, '/');
        char saved = *end;
        *end = '\0';
        if (mkdir(copy, saved == '\0' ? mode : 0755) == 0) {
            char *slash = strrchr(copy, '/');
            char held = slash[1];
            slash[1] = '\0';
            err = datadir_sync_dir(copy, error);
            slash[1] = held;
        } else if (errno != EEXIST) {
            err = fail(error, copy, "can't create directory");
        }
        *end = saved;
    }
    struct stat info;
    if (err == ERR_OK && (stat(path, &info) != 0 || !S_ISDIR(info.st_mode))) {
        buf_printf(error, "%s: expected a directory\n", path);
        err = ERR_IO;
    }
    free(copy);
    return err;
}

/* After one start as root, what that made belongs to root: a bucket would fail to open it, again
 * and again. */
static enum err check_owners(const struct config *config, struct buf *error)
{
    static const char *const names[] = {"buckets", "meta.json", "boot", "lock"};
    enum err err = check_owner(config, config->dir, false, error); /* others may use it, too */
    for (unsigned i = 0; err == ERR_OK && i < sizeof names / sizeof *names; i++)
        err = check_owners_in(config, config->dir, names[i], error);
    return err;
}

static enum err check_owners_in(const struct config *config, const char *dir, const char *name,
                                struct buf *error)
{
    char *path;
    ASSERT(asprintf(&path, "%s/%s", dir, name) >= 0);
    enum err err = check_owner(config, path, true, error);
    free(path);
    return err;
}

/* The number of a segment's folder, + 1; 0: the name is no such number. */
static uint64_t segment_of(const char *name)
{
    char *end;
    uint64_t number = strtoull(name, &end, 10);
    return end == name + 10 && *end == '\0' ? number + 1 : 0;
}

/* Another owner shows in the newest files, so old segments needn't hold up each start. */
static enum err check_owner(const struct config *config, const char *path, bool deep,
                            struct buf *error)
{
    struct stat info;
    if (lstat(path, &info) != 0)
        return ERR_OK;
    if (info.st_uid != geteuid() && access(path, R_OK | W_OK) != 0 && errno == EACCES) {
        buf_printf(error, "%s: belongs to ", path);
        print_user(info.st_uid, error);
        buf_printf(error, ", and this node runs as ");
        print_user(geteuid(), error);
        buf_printf(error, ". Was it started as another user? To fix it, run as root:\n  chown -R ");
        print_user(geteuid(), error);
        print_word(config->dir, error);
        return ERR_IO;
    }
    DIR *dir = deep && S_ISDIR(info.st_mode) ? opendir(path) : NULL;
    if (dir == NULL)
        return ERR_OK;
    uint64_t newest = 0;
    const struct dirent *entry;
    while ((entry = readdir(dir)) != NULL)
        newest = max_u64(newest, segment_of(entry->d_name));
    rewinddir(dir);
    enum err err = ERR_OK;
    while (err == ERR_OK && (entry = readdir(dir)) != NULL) {
        uint64_t segment = segment_of(entry->d_name);
        if (entry->d_name[0] != '.' && (segment == 0 || segment + 3 > newest))
            err = check_owners_in(config, path, entry->d_name, error);
    }
    closedir(dir);
    return err;
}

/* The name, or the number where there is none. */
static void print_user(uid_t uid, struct buf *out)
{
    const struct passwd *user = getpwuid(uid);
    if (user != NULL)
        buf_printf(out, "%s", user->pw_name);
    else
        buf_printf(out, "%u", uid);
}

/* As a shell takes it, at the end of a line. */
static void print_word(const char *text, struct buf *out)
{
    buf_printf(out, " '");
    for (; *text != '\0'; text++)
        buf_printf(out, *text == '\'' ? "'\\%c'" : "%c", *text);
    buf_printf(out, "'\n");
}

/* Events are for the node's own user alone, also where somebody else made the directory with
 * another mode. A volume's root may belong to another user, who alone can close it (Kubernetes,
 * docker run --user): then all that this node makes in it is closed. */
static enum err close_dir(const char *path, struct buf *error)
{
    const char *problem = "can't be made private (chmod 700)";
    struct stat info;
    umask(077); /* for the buckets' processes as well */
    if (chmod(path, 0700) == 0)
        return ERR_OK;
    if (errno != EPERM || stat(path, &info) != 0)
        return fail(error, path, problem);
    if ((info.st_mode & S_IWOTH) != 0 && (info.st_mode & S_ISVTX) == 0) {
        buf_printf(error,
                   "%s: belongs to user %u, and everybody may replace what is in it: chmod "
                   "700 it, or use another directory\n",
                   path, info.st_uid);
        return ERR_IO;
    }
    char *buckets;
    ASSERT(asprintf(&buckets, "%s/buckets", path) >= 0);
    enum err err = ERR_OK;
    if (chmod(buckets, 0700) != 0 && errno != ENOENT)
        err = fail(error, buckets, problem);
    free(buckets);
    return err;
}

/* A directory without meta.json is to become a node's: it holds nothing but what a first start that
 * was cut short may have left, what a file system puts there, and hidden files. */
static enum err check_content(const struct config *config, struct buf *error)
{
    DIR *dir = opendir(config->dir);
    if (dir == NULL)
        return fail(error, config->dir, "can't read directory");
    struct buf foreign = {0};
    bool is_ours = false, is_backup = false, is_half = false;
    struct dirent *entry;
    while ((entry = readdir(dir)) != NULL) {
        const char *name = entry->d_name;
        is_ours |= strcmp(name, "meta.json") == 0;
        is_backup |= strcmp(name, DATADIR_BACKUP_FILE) == 0;
        is_half |= strcmp(name, DATADIR_RESTORE_DIR) == 0;
        if (name[0] != '.' && !is_of_first_start(config, name) && foreign.len == 0)
            buf_printf(&foreign, "%s", name);
    }
    closedir(dir);
    bool refused = is_backup || (!is_ours && foreign.len > 0);
    if (is_backup)
        buf_printf(error,
                   "%s: this is a backup: make a data directory of it with `sierradb "
                   "restore`\n",
                   config->dir);
    else if (refused && is_half)
        buf_printf(error,
                   "%s: a restore into it was interrupted: do it again. From an archive, the same "
                   "command resumes it\n",
                   config->dir);
    else if (refused)
        buf_printf(error,
                   "%s: expected an empty directory or one that a node has made, but there is "
                   "'%.*s' in it\n",
                   config->dir, (int)foreign.len, (char *)foreign.ptr);
    buf_release(&foreign);
    if (!refused && is_half)
        remove_leftover(config->dir);
    return refused ? ERR_CONFIG : ERR_OK;
}

/* A restore that was killed as its last step: its directory is empty. Were it left there, the next
 * one would take this node's buckets for its own. */
static void remove_leftover(const char *dir)
{
    char *path;
    ASSERT(asprintf(&path, "%s/" DATADIR_RESTORE_DIR, dir) >= 0);
    (void)rmdir(path);
    free(path);
}

static bool is_of_first_start(const struct config *config, const char *name)
{
    static const char *const own[] = {
        "lock",
        "boot",
        "run",
        "buckets",
        "lost+found",
        "meta.json.new",
        CONFIG_SECRET_FILE,
        "figures",
        "password",
        "archive"}; /* left by an unused node (supervisor/files/unused.h) */
    for (unsigned i = 0; i < sizeof own / sizeof own[0]; i++) {
        if (strcmp(name, own[i]) == 0)
            return true;
    }
    /* The run directory, or the one of its parents that lies here. */
    size_t dir_len = strlen(config->dir), len = strlen(name);
    while (dir_len > 0 && config->dir[dir_len - 1] == '/')
        dir_len--;
    if (strncmp(config->run_dir, config->dir, dir_len) != 0 || config->run_dir[dir_len] != '/')
        return false;
    const char *inside = config->run_dir + dir_len + strspn(config->run_dir + dir_len, "/");
    return strncmp(inside, name, len) == 0 && (inside[len] == '/' || inside[len] == '\0');
}

/* The lock belongs to this process and ends with it, however it ends. A child that has just been
 * forked doesn't have it: F_OFD_SETLK would give it to the child until that runs its own program.
 */
static enum err lock_dir(const char *dir, int *ret_fd, struct buf *error)
{
    char *path;
    ASSERT(asprintf(&path, "%s/lock", dir) >= 0);
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0644);
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    bool locked = fd >= 0 && fcntl(fd, F_SETLK, &lock) == 0;
    enum err err = ERR_OK;
    if (fd < 0) {
        err = fail(error, path, "open");
    } else if (!locked && errno != EAGAIN && errno != EACCES) {
        err = fail(error, path, "lock");
        close(fd);
    } else if (!locked) {
        char pid[24] = {0};
        if (pread(fd, pid, sizeof pid - 1, 0) <= 0)
            snprintf(pid, sizeof pid, "unknown");
        pid[strcspn(pid, " \n")] = '\0';
        buf_printf(error, "%s: another sierradb (pid %s) runs on this directory\n", dir, pid);
        close(fd);
        err = ERR_LOCKED;
    } else {
        /* In place, so that it works on a full disk too; where it doesn't, a second node is refused
         * without our pid. */
        char pid[24];
        int len = snprintf(pid, sizeof pid, "%-10d\n", getpid());
        ssize_t written = pwrite(fd, pid, (size_t)len, 0);
        (void)written;
        *ret_fd = fd;
    }
    free(path);
    return err;
}

/* A socket's path holds 107 bytes. */
enum err datadir_check_run_dir(const struct config *config, struct buf *error)
{
    int bucket = snprintf(NULL, 0, "/netd-b%u.%llu.ipc", config->bucket.count - 1, NUMBER_MAX);
    int netd = snprintf(NULL, 0, "/sup-netd.%llu.ipc", NUMBER_MAX);
    size_t len = strlen(config->run_dir);
    size_t len_max = IPC_PATH_LEN_MAX - (size_t)(bucket > netd ? bucket : netd);
    if (len <= len_max)
        return ERR_OK;
    buf_printf(error,
               "run_dir: expected a path of at most %zu bytes (sockets live in it), got %zu: %s\n"
               "Set run_dir to a shorter path, for example /run/sierradb.\n",
               len_max, len, config->run_dir);
    return ERR_CONFIG;
}

/* Compared by what they are: one directory may have two names, and this process may lock a file
 * twice. */
static enum err check_apart(const struct config *config, struct buf *error)
{
    struct stat dir, run_dir;
    if (stat(config->dir, &dir) != 0 || stat(config->run_dir, &run_dir) != 0)
        return fail(error, config->run_dir, "stat");
    if (dir.st_dev != run_dir.st_dev || dir.st_ino != run_dir.st_ino)
        return ERR_OK;
    buf_printf(error, "run_dir: expected another directory than dir, got %s\n", config->run_dir);
    return ERR_CONFIG;
}

void datadir_remove_sockets(const char *run_dir, const char *prefix)
{
    DIR *dir = opendir(run_dir);
    if (dir == NULL)
        return; /* a leftover harms nobody */
    struct dirent *entry;
    while ((entry = readdir(dir)) != NULL) {
        const char *dot = strrchr(entry->d_name, '.');
        bool is_socket = dot != NULL && (strcmp(dot, ".ipc") == 0 || strcmp(dot, ".sock") == 0);
        if (is_socket && strncmp(entry->d_name, prefix, strlen(prefix)) == 0)
            unlinkat(dirfd(dir), entry->d_name, 0);
    }
    closedir(dir);
}

/* --- Numbers --- */

static uint64_t wall_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

/* <dir>/boot holds the highest reserved number, 20 digits and a newline, rewritten in place: one
 * sector. Numbers go on from the clock where that is ahead, so that they grow also where the
 * directory was lost: other nodes know its last ones. */
static enum err open_numbers(struct datadir *datadir, const char *dir, struct buf *error)
{
    char *path;
    ASSERT(asprintf(&path, "%s/boot", dir) >= 0);
    datadir->number_fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0644);
    enum err err = read_number(datadir->number_fd, path, &datadir->number, error);
    uint64_t clock = wall_us();
    if (clock > datadir->number && clock < NUMBER_START_MAX)
        datadir->number = clock;
    datadir->number_reserved = datadir->number;
    if (err == ERR_OK && !reserve_numbers(datadir))
        err = fail(error, path, "write");
    if (err == ERR_OK)
        err = datadir_sync_dir(dir, error);
    free(path);
    return err;
}

/* A new file is empty: 0. */
static enum err read_number(int fd, const char *name, uint64_t *ret_number, struct buf *error)
{
    char text[22] = {0}, *end;
    ssize_t len = fd < 0 ? -1 : pread(fd, text, 21, 0);
    if (len < 0)
        return fail(error, name, "open");
    uint64_t number = strtoull(text, &end, 10);
    const bool is_whole = len == 21 && end == text + 20 && *end == '\n';
    if (len != 0 && (!is_whole || number > NUMBER_START_MAX)) {
        buf_printf(error,
                   "%s: expected a number of 20 digits, at most %llu. Where this machine's clock "
                   "is right, remove the file: the next start makes a new one from the time\n",
                   name, NUMBER_START_MAX);
        return ERR_CORRUPT;
    }
    *ret_number = number;
    return ERR_OK;
}

enum err datadir_check_numbers(const char *dir, struct buf *error)
{
    char name[4096];
    uint64_t number;
    snprintf(name, sizeof name, "%s/boot", dir);
    int fd = open(name, O_RDONLY | O_CLOEXEC);
    if (fd < 0 && errno == ENOENT)
        return ERR_OK; /* as after a start that made nothing else */
    enum err err = read_number(fd, name, &number, error);
    if (fd >= 0)
        close(fd);
    return err;
}

static bool reserve_numbers(struct datadir *datadir)
{
    char text[22];
    uint64_t upto = datadir->number_reserved + NUMBER_STEP;
    snprintf(text, sizeof text, "%020lu\n", upto);
    bool written =
        pwrite(datadir->number_fd, text, 21, 0) == 21 && fdatasync(datadir->number_fd) == 0;
    /* A file system that copies on write may have no room even for this. Then the clock stands in:
     * the next start begins with it. */
    bool full = !written && (errno == ENOSPC || errno == EDQUOT || errno == EFBIG);
    if (!written && !(full && upto <= wall_us() + NUMBER_STEP))
        return false;
    datadir->number_reserved = upto;
    return true;
}

uint64_t datadir_next_number(struct datadir *datadir)
{
    /* Numbers that could be given twice are worse than a node that ends: the disk is broken. */
    if (datadir->number == datadir->number_reserved)
        ASSERT(reserve_numbers(datadir));
    ASSERT(datadir->number < NUMBER_MAX);
    return ++datadir->number;
}

struct split_disk datadir_measure_disk(const char *dir)
{
    struct statvfs info;
    if (statvfs(dir, &info) != 0)
        return (struct split_disk){0};
    return (struct split_disk){.free_bytes = info.f_bavail * info.f_frsize,
                               .size_bytes = info.f_blocks * info.f_frsize};
}
