/* The data directory: locks, numbers that are never given twice, the run directory, meta.json. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "common/data_format.h"
#include "supervisor/node/datadir.h"
#include "supervisor/node/meta.h"
#include "supervisor/node/password.h"
#include "tests/unit/run.h"

static char root[64];
static struct config config;
static struct buf error;

static void configure(const char *dir, const char *more)
{
    char text[512];
    config_release(&config);
    config_init(&config);
    snprintf(text, sizeof text, "dir: %s/%s\n%s\n", root, dir, more);
    ck_assert_int_eq(config_parse(&config, span_str(text), "test", &error), ERR_OK);
    ck_assert_int_eq(config_finish(&config, &error), ERR_OK);
}

static void setup(void)
{
    snprintf(root, sizeof root, "/tmp/sierradb-datadir-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(root));
    configure("data", "");
}

static void teardown(void)
{
    char command[128];
    snprintf(command, sizeof command, "rm -rf %s", root);
    ck_assert_int_eq(system(command), 0);
    config_release(&config);
    buf_release(&error);
}

static const char *error_text(void)
{
    buf_append_zeros(&error, 1);
    return (char *)error.ptr;
}

/* In a process of its own, as locks and numbers live: opens, takes numbers, ends. Returns the first
 * and last number taken. */
static void take_numbers(unsigned count, uint64_t ret_ends[2])
{
    int pipe_fds[2];
    ck_assert_int_eq(pipe(pipe_fds), 0);
    pid_t pid = fork();
    if (pid == 0) {
        struct datadir *datadir;
        uint64_t ends[2] = {0, 0};
        if (datadir_open(&config, &datadir, &error) != ERR_OK)
            _exit(1);
        for (unsigned i = 0; i < count; i++) {
            ends[1] = datadir_next_number(datadir);
            if (i == 0)
                ends[0] = ends[1];
        }
        _exit(write(pipe_fds[1], ends, sizeof ends) == sizeof ends ? 0 : 1);
    }
    int status;
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert_int_eq(status, 0);
    ck_assert_int_eq(read(pipe_fds[0], ret_ends, 2 * sizeof *ret_ends), 2 * sizeof *ret_ends);
    close(pipe_fds[0]);
    close(pipe_fds[1]);
}

START_TEST(numbers_are_never_given_twice)
{
    uint64_t before[2] = {0, 0}, ends[2];
    static const unsigned counts[] = {1, 99, 100, 101, 250, 1};
    for (unsigned i = 0; i < sizeof counts / sizeof *counts; i++) {
        take_numbers(counts[i], ends);
        ck_assert_uint_gt(ends[0], before[1]);
        ck_assert_uint_eq(ends[1], ends[0] + counts[i] - 1);
        before[1] = ends[1];
    }
}
END_TEST

static uint64_t clock_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

/* Other nodes would take a lower number for a process that ended before. */
START_TEST(numbers_grow_when_the_directory_was_lost)
{
    uint64_t before[2], after[2], begin = clock_us();
    char command[128];
    take_numbers(1000, before);
    ck_assert_uint_gt(before[0], begin);
    while (clock_us() <= before[1])
        ;
    snprintf(command, sizeof command, "rm -rf %s/data", root);
    ck_assert_int_eq(system(command), 0);
    take_numbers(1, after);
    ck_assert_uint_gt(after[0], before[1]);
}
END_TEST

static void write_number(const char *text)
{
    mkdir(config.dir, 0755);
    ck_assert_int_eq(datadir_write_file(config.dir, "boot", span_str(text), &error), ERR_OK);
}

START_TEST(numbers_grow_when_the_clock_goes_back)
{
    uint64_t ends[2];
    write_number("00005000000000000000\n"); /* of a time when the clock was ahead */
    take_numbers(2, ends);
    ck_assert_uint_eq(ends[0], 5000000000000001);
    take_numbers(1, ends);
    ck_assert_uint_eq(ends[0], 5000000000000101);
    write_number("00000000000000000017\n"); /* of a version that counted from 1 */
    take_numbers(1, ends);
    ck_assert_uint_gt(ends[0], 1600000000000000);
}
END_TEST

START_TEST(a_damaged_number_file_is_refused)
{
    uint64_t ends[2];
    take_numbers(1, ends);
    char path[128];
    snprintf(path, sizeof path, "%s/data/boot", root);
    ck_assert_int_eq(truncate(path, 7), 0);
    struct datadir *datadir;
    ck_assert_int_eq(datadir_open(&config, &datadir, &error), ERR_CORRUPT);
    ck_assert_ptr_nonnull(strstr(error_text(), "/data/boot: expected a number of 20 digits"));
}
END_TEST

START_TEST(a_number_beyond_the_range_is_refused)
{
    uint64_t ends[2];
    take_numbers(1, ends);
    char path[128];
    snprintf(path, sizeof path, "%s/data/boot", root);
    FILE *file = fopen(path, "w");
    ck_assert(file != NULL && fputs("02001798883983127983\n", file) >= 0 && fclose(file) == 0);
    struct datadir *datadir;
    ck_assert_int_eq(datadir_open(&config, &datadir, &error), ERR_CORRUPT);
    ck_assert_ptr_nonnull(strstr(error_text(), "remove the file"));
}
END_TEST

/* Another process is refused; what it says is in `error`. */
static void ck_locked(void)
{
    int pipe_fds[2];
    ck_assert_int_eq(pipe(pipe_fds), 0);
    pid_t pid = fork();
    if (pid == 0) {
        struct datadir *datadir;
        enum err err = datadir_open(&config, &datadir, &error);
        bool told = write(pipe_fds[1], error.ptr, error.len) == (ssize_t)error.len;
        _exit(err == ERR_LOCKED && told ? 0 : 1);
    }
    int status;
    char text[512];
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert_int_eq(status, 0);
    ssize_t len = read(pipe_fds[0], text, sizeof text);
    ck_assert_int_gt(len, 0);
    buf_append(&error, text, (size_t)len);
    close(pipe_fds[0]);
    close(pipe_fds[1]);
}

START_TEST(a_second_node_is_refused_by_pid)
{
    struct datadir *datadir;
    char expected[64];
    ck_assert_int_eq(datadir_open(&config, &datadir, &error), ERR_OK);
    ck_locked();
    datadir_close(datadir);
    snprintf(expected, sizeof expected, "another sierradb (pid %d) runs", getpid());
    ck_assert_ptr_nonnull(strstr(error_text(), expected));
}
END_TEST

START_TEST(a_run_directory_belongs_to_one_node)
{
    char more[128];
    struct datadir *datadir, *second;
    snprintf(more, sizeof more, "run_dir: %s/run", root);
    configure("one", more);
    ck_assert_int_eq(datadir_open(&config, &datadir, &error), ERR_OK);
    configure("two", more);
    ck_locked();
    snprintf(more, sizeof more, "run_dir: %s/three", root);
    configure("three", more);
    ck_assert_int_eq(datadir_open(&config, &second, &error), ERR_CONFIG);
    datadir_close(datadir);
}
END_TEST

/* A first start that failed later, for example on a full disk, has left no meta.json. */
START_TEST(a_first_start_that_failed_is_tried_again)
{
    static const char *const dirs[][2] = {
        {"a", "a/run"}, {"b", "b/sockets"}, {"c", "c/of/node/0"}, {"d/", "d/sockets"}};
    for (unsigned i = 0; i < sizeof dirs / sizeof *dirs; i++) {
        char more[128], path[128];
        uint64_t ends[2];
        struct datadir *datadir;
        snprintf(more, sizeof more, "run_dir: %s/%s", root, dirs[i][1]);
        configure(dirs[i][0], more);
        take_numbers(1, ends);
        take_numbers(1, ends);
        snprintf(path, sizeof path, "%s/%s/socket", root, dirs[i][0]);
        ck_assert_int_eq(mkdir(path, 0700), 0);
        ck_assert_int_eq(datadir_open(&config, &datadir, &error), ERR_CONFIG);
        ck_assert_ptr_nonnull(strstr(error_text(), "there is 'socket' in it"));
        buf_clear(&error, 0);
    }
}
END_TEST

START_TEST(the_run_directory_is_private_and_tidied)
{
    char path[128];
    struct stat info;
    uint64_t ends[2];
    take_numbers(1, ends);
    snprintf(path, sizeof path, "%s/data/run/netd-b0.4.ipc", root);
    fclose(fopen(path, "w"));
    snprintf(path, sizeof path, "%s/data/run/keep.txt", root);
    fclose(fopen(path, "w"));
    ck_assert_int_eq(chmod(config.run_dir, 0755), 0);
    take_numbers(1, ends);
    ck_assert_int_eq(stat(config.run_dir, &info), 0);
    ck_assert_uint_eq(info.st_mode & 0777, 0700);
    ck_assert_int_eq(access(path, F_OK), 0);
    snprintf(path, sizeof path, "%s/data/run/netd-b0.4.ipc", root);
    ck_assert_int_ne(access(path, F_OK), 0);
}
END_TEST

static unsigned mode_of(const char *name)
{
    char path[128];
    struct stat info;
    snprintf(path, sizeof path, "%s/%s", root, name);
    ck_assert_int_eq(stat(path, &info), 0);
    return info.st_mode & 07777;
}

START_TEST(a_directory_that_others_may_read_is_closed)
{
    uint64_t ends[2];
    ck_assert_int_eq(mkdir(config.dir, 0755), 0);
    ck_assert_int_eq(chmod(config.dir, 0755), 0);
    take_numbers(1, ends);
    ck_assert_uint_eq(mode_of("data"), 0700);
    ck_assert_uint_eq(mode_of("data/boot"), 0600);
}
END_TEST

/* In a process of its own, without root's rights. */
static enum err open_as_stranger(void)
{
    int status;
    pid_t pid = fork();
    if (pid == 0) {
        struct datadir *datadir;
        if (setresgid(4242, 4242, 4242) != 0 || setresuid(4242, 4242, 4242) != 0)
            _exit(100);
        enum err err = datadir_open(&config, &datadir, &error);
        fprintf(stderr, "%s", error_text());
        _exit((int)err);
    }
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert(WIFEXITED(status) && WEXITSTATUS(status) != 100);
    return (enum err)WEXITSTATUS(status);
}

/* The root of a volume, as containers get it: what the node makes there is closed. */
START_TEST(a_directory_of_somebody_else)
{
    if (geteuid() != 0)
        return; /* nobody else can be had */
    ck_assert_int_eq(chmod(root, 0755), 0);
    ck_assert_int_eq(mkdir(config.dir, 0700), 0);
    ck_assert_int_eq(chmod(config.dir, 0777), 0);
    ck_assert_int_eq(open_as_stranger(), ERR_IO); /* its files could be replaced */
    ck_assert_int_eq(chmod(config.dir, 01777), 0);
    ck_assert_int_eq(open_as_stranger(), ERR_OK);
    ck_assert_uint_eq(mode_of("data/boot"), 0600);
    ck_assert_uint_eq(mode_of("data/run"), 0700);
    char buckets[128];
    snprintf(buckets, sizeof buckets, "%s/data/buckets", root);
    ck_assert_int_eq(mkdir(buckets, 0755), 0);
    ck_assert_int_eq(open_as_stranger(), ERR_IO); /* they are root's, who may have left them open */
}
END_TEST

static struct buf log_text;

static void keep_line(void *ctx, enum log_level level, const char *line)
{
    (void)ctx;
    (void)level;
    buf_printf(&log_text, "%s\n", line);
}

static const struct log log_kept = {.level = LOG_INFO, .sink = keep_line};

/* Prepares the password as a start does, and returns it. */
static const char *prepare_password(const char *more)
{
    configure("data", more);
    mkdir(config.dir, 0700);
    log_text.len = 0;
    ck_assert_int_eq(password_prepare(&config, &log_kept, &error), ERR_OK);
    buf_append_zeros(&log_text, 1);
    return config.network.password;
}

START_TEST(a_password_is_made_once)
{
    char first[64];
    snprintf(first, sizeof first, "%s", prepare_password("network: {make_password: true}"));
    ck_assert_uint_eq(strlen(first), 32);
    ck_assert_uint_eq(mode_of("data/password"), 0600);
    ck_assert_ptr_nonnull(strstr((char *)log_text.ptr, "password.made file="));
    ck_assert_ptr_null(strstr((char *)log_text.ptr, first));
    char path[128];
    snprintf(path, sizeof path, "%s/data/password", root);
    ck_assert_int_eq(chmod(path, 0660), 0); /* as Kubernetes does */
    ck_assert_str_eq(prepare_password("network: {make_password: true}"), first);
    ck_assert_uint_eq(mode_of("data/password"), 0600);
    ck_assert_ptr_nonnull(strstr((char *)log_text.ptr, "password.found file="));
    ck_assert_str_eq(prepare_password("network: {make_password: true, password: own}"), "own");
    ck_assert_str_eq(prepare_password(""), "");
    ck_assert_ptr_nonnull(strstr((char *)log_text.ptr, "clients.local_only"));
    ck_assert_str_eq(prepare_password("network: {protected: false}"), "");
    ck_assert_ptr_nonnull(strstr((char *)log_text.ptr, "clients.unprotected"));
    buf_release(&log_text);
}
END_TEST

START_TEST(a_run_directory_with_too_long_a_path_is_refused)
{
    char more[256];
    struct datadir *datadir;
    snprintf(more, sizeof more, "run_dir: /%0*d", 77, 0);
    configure("data", more);
    ck_assert_int_eq(datadir_open(&config, &datadir, &error), ERR_CONFIG);
    ck_assert_ptr_nonnull(strstr(error_text(), "run_dir: expected a path of at most 77 bytes"));
    ck_assert_int_ne(access(config.dir, F_OK), 0); /* refused before anything was made */
}
END_TEST

static void open_meta(const char *more, enum err expected, struct uuid *ret_id)
{
    configure("data", more);
    mkdir(config.dir, 0755);
    buf_clear(&error, 0);
    struct meta *meta;
    enum err err = meta_open_existing(&config, &meta, &error);
    if (err == ERR_NOTFOUND) {
        meta = meta_new(&config);
        err = meta_save(meta, &error);
    }
    ck_assert_int_eq(err, expected);
    if (expected == ERR_OK) {
        *ret_id = meta->cluster_id;
        meta_close(meta);
    }
}

START_TEST(meta_keeps_what_cannot_change)
{
    struct uuid first, second;
    open_meta("", ERR_OK, &first);
    open_meta("segment: {size_bytes: 1MiB}", ERR_OK, &second); /* may change */
    ck_assert(uuid_equal(&first, &second));
    open_meta("bucket: {count: 8}", ERR_CONFIG, &second);
    ck_assert_ptr_nonnull(strstr(error_text(), "bucket.count is 8 in the configuration, but this "
                                               "data directory was created with 4"));
    open_meta("partition: {count: 64}", ERR_CONFIG, &second);
    ck_assert_ptr_nonnull(strstr(error_text(), "partition.count is 64"));
    open_meta("node: {index: 0}\nnetwork: {peers: 'a:1,b:1,c:1'}\n"
              "cluster: {secret: 0123456789abcdef}",
              ERR_CONFIG, &second);
    ck_assert_ptr_nonnull(strstr(error_text(), "node.count is 3"));
}
END_TEST

/* A node of three; `more` are further lines. */
static void open_cluster_meta(const char *more, enum err expected, struct uuid *ret_id)
{
    char text[384];
    snprintf(text, sizeof text, "network: {peers: 'a:1,b:1,c:1'}\n%s", more);
    open_meta(text, expected, ret_id);
}

#define SECRET "secret: 0123456789abcdef"

START_TEST(meta_of_a_cluster)
{
    struct uuid first, again, expected = uuid_of_cluster(span_str("blue"));
    open_cluster_meta("node: {index: 1}\ncluster: {name: blue, " SECRET "}", ERR_OK, &first);
    ck_assert(uuid_equal(&first, &expected));
    open_cluster_meta("node: {index: 1}\ncluster: {name: blue, " SECRET "}", ERR_OK, &again);
    ck_assert(uuid_equal(&first, &again));
    open_cluster_meta("node: {index: 1}\ncluster: {name: red, " SECRET "}", ERR_CONFIG, &again);
    ck_assert_ptr_nonnull(strstr(error_text(),
                                 "cluster.name is 'red' in the configuration, but "
                                 "this data directory belongs to the cluster 'blue'"));
    open_cluster_meta("node: {index: 2}\ncluster: {name: blue, " SECRET "}", ERR_CONFIG, &again);
    ck_assert_ptr_nonnull(strstr(error_text(), "node.index is 2 in the configuration, but this "
                                               "data directory was created with 1"));
    open_cluster_meta("node: {index: 1}\ncluster: {name: blue, " SECRET "}\n"
                      "replication: {factor: 2}",
                      ERR_CONFIG, &again);
    ck_assert_ptr_nonnull(strstr(error_text(), "replication.factor is 2"));
    ck_assert_ptr_nonnull(strstr(error_text(), "how the cluster was bootstrapped"));
    open_meta("network: {peers: 'a:1,b:1,c:1,d:1'}\nnode: {index: 1}\n"
              "cluster: {name: blue, " SECRET "}",
              ERR_CONFIG, &again);
    ck_assert_ptr_nonnull(strstr(error_text(), "node.count is 4"));
    ck_assert_ptr_nonnull(strstr(error_text(), "how the cluster was bootstrapped"));
    open_meta("", ERR_CONFIG, &again); /* nor become a single node */
}
END_TEST

/* Buckets of the directory as the next start sees them: one bit for each. */
static unsigned had_logs(void)
{
    struct meta *meta;
    unsigned logs = 0;
    ck_assert_int_eq(meta_open_existing(&config, &meta, &error), ERR_OK);
    for (uint32_t bucket = 0; bucket < 4; bucket++)
        logs |= (unsigned)meta_had_log(meta, bucket) << bucket;
    meta_close(meta);
    return logs;
}

START_TEST(meta_remembers_logs)
{
    struct uuid id;
    struct meta *meta;
    open_meta("", ERR_OK, &id);
    ck_assert_uint_eq(had_logs(), 0);
    ck_assert_int_eq(meta_open_existing(&config, &meta, &error), ERR_OK);
    meta_add_log(meta, 2);
    ck_assert(meta->unsaved);
    ck_assert_uint_eq(had_logs(), 0);
    ck_assert_int_eq(meta_save(meta, &error), ERR_OK);
    ck_assert_uint_eq(had_logs(), 1u << 2);
    meta_add_log(meta, 2);
    ck_assert(!meta->unsaved);
    meta_add_log(meta, 0);
    ck_assert_int_eq(meta_save(meta, &error), ERR_OK);
    ck_assert_uint_eq(had_logs(), 1u << 0 | 1u << 2);
    meta_close(meta);
}
END_TEST

START_TEST(meta_says_which_format_may_be_there)
{
    struct uuid id;
    struct meta *meta;
    open_meta("", ERR_OK, &id);
    ck_assert_int_eq(meta_open_existing(&config, &meta, &error), ERR_OK);
    ck_assert_uint_eq(meta->format, DATA_FORMAT_MIN);
    json_object_set_new(meta->json, "format", json_integer(1));
    ck_assert_int_eq(meta_save(meta, &error), ERR_OK);
    meta_raise_format(meta, 2);
    ck_assert(meta->unsaved);
    ck_assert_uint_eq(meta->format, 1); /* until it is on the disk */
    ck_assert_int_eq(meta_save(meta, &error), ERR_OK);
    ck_assert_uint_eq(meta->format, 2);
    meta_raise_format(meta, 1); /* never back */
    ck_assert_int_eq(meta_save(meta, &error), ERR_OK);
    meta_close(meta);
    ck_assert_int_eq(meta_open_existing(&config, &meta, &error), ERR_OK);
    ck_assert_uint_eq(meta->format, 2);
    json_object_set_new(meta->json, "format", json_integer(99));
    json_object_set_new(meta->json, "version", json_string("7.0.0"));
    ck_assert_int_eq(meta_save(meta, &error), ERR_OK);
    meta_close(meta);
    open_meta("", ERR_CONFIG, &id);
    ck_assert_ptr_nonnull(strstr(error_text(), "this data has format 99"));
    ck_assert_ptr_nonnull(strstr(error_text(), "upgrade to 7.0.0 or newer"));
}
END_TEST

START_TEST(a_single_node_keeps_its_cluster_name)
{
    struct uuid id;
    open_meta("cluster: {name: blue}", ERR_OK, &id);
    open_meta("cluster: {name: red}", ERR_CONFIG, &id);
    ck_assert_ptr_nonnull(strstr(error_text(), "belongs to the cluster 'blue'"));
    open_meta("cluster: {name: blue}", ERR_OK, &id);
}
END_TEST

static void write_meta(const char *text)
{
    configure("data", "");
    mkdir(config.dir, 0755);
    ck_assert_int_eq(datadir_write_file(config.dir, "meta.json", span_str(text), &error), ERR_OK);
}

START_TEST(damaged_meta_is_refused)
{
    struct uuid id;
    write_meta("{\"format\": 1,\n\"cluster");
    open_meta("", ERR_CORRUPT, &id);
    ck_assert_ptr_nonnull(strstr(error_text(), "/data/meta.json:2: "));
    write_meta("{\"format\": 2}");
    open_meta("", ERR_CONFIG, &id);
    write_meta("{\"format\": 1, \"logs\": [], \"cluster_id\": \"x\"}");
    open_meta("", ERR_CORRUPT, &id);
    write_meta("[]");
    open_meta("", ERR_CONFIG, &id);
    write_meta(
        "{\"format\": 1, \"logs\": [], \"cluster_id\": \"550e8400-e29b-41d4-a716-446655440000\", "
        "\"bucket\": {\"count\": \"4\"}}");
    open_meta("", ERR_CORRUPT, &id);
}
END_TEST

START_TEST(missing_meta_beside_data_is_refused)
{
    struct uuid id;
    char path[128];
    snprintf(path, sizeof path, "%s/data", root);
    mkdir(path, 0755);
    snprintf(path, sizeof path, "%s/data/buckets", root);
    mkdir(path, 0755);
    open_meta("", ERR_CORRUPT, &id);
}
END_TEST

/* A limit on the size of files cuts the write short, as a disk does that fills up. */
START_TEST(a_short_write_names_its_cause)
{
    static const uint8_t content[8192];
    struct rlimit before;
    ck_assert_int_eq(getrlimit(RLIMIT_FSIZE, &before), 0);
    signal(SIGXFSZ, SIG_IGN);
    ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &(struct rlimit){4096, before.rlim_max}), 0);
    enum err err = datadir_write_file(root, "large", span_of(content, sizeof content), &error);
    ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &before), 0);
    ck_assert_int_eq(err, ERR_IO);
    ck_assert_ptr_nonnull(strstr(error_text(), "large.new: write: File too large"));
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("datadir");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, numbers_are_never_given_twice);
    tcase_add_test(tcase, numbers_grow_when_the_directory_was_lost);
    tcase_add_test(tcase, numbers_grow_when_the_clock_goes_back);
    tcase_add_test(tcase, a_damaged_number_file_is_refused);
    tcase_add_test(tcase, a_number_beyond_the_range_is_refused);
    tcase_add_test(tcase, a_second_node_is_refused_by_pid);
    tcase_add_test(tcase, a_run_directory_belongs_to_one_node);
    tcase_add_test(tcase, a_first_start_that_failed_is_tried_again);
    tcase_add_test(tcase, the_run_directory_is_private_and_tidied);
    tcase_add_test(tcase, a_directory_that_others_may_read_is_closed);
    tcase_add_test(tcase, a_directory_of_somebody_else);
    tcase_add_test(tcase, a_password_is_made_once);
    tcase_add_test(tcase, a_run_directory_with_too_long_a_path_is_refused);
    tcase_add_test(tcase, meta_keeps_what_cannot_change);
    tcase_add_test(tcase, meta_of_a_cluster);
    tcase_add_test(tcase, meta_remembers_logs);
    tcase_add_test(tcase, meta_says_which_format_may_be_there);
    tcase_add_test(tcase, a_single_node_keeps_its_cluster_name);
    tcase_add_test(tcase, damaged_meta_is_refused);
    tcase_add_test(tcase, missing_meta_beside_data_is_refused);
    tcase_add_test(tcase, a_short_write_names_its_cause);
    return run_case(tcase);
}
