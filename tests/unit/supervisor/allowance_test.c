/* Tests how a node fits its resource limits (its *allowance*). Too low a limit of open files is
 * refused. Caches that the operator hasn't set are scaled to the memory at the start. The block
 * cache then follows the free memory, between an *assured* size and its capacity. The last test
 * reads the memory limits from a fake tree of cgroup files, in versions 1 and 2. */
#include "supervisor/node/allowance.h"

#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/resources.h"
#include "tests/unit/run.h"

#define MIB (UINT64_C(1) << 20)

static void keep_line(void *ctx, enum log_level, const char *line)
{
    buf_printf(ctx, "%s\n", line);
}

static bool says(struct buf *text, const char *words)
{
    return text->len > 0 && memmem(text->ptr, text->len, words, strlen(words)) != NULL;
}

/* Makes a configuration with this one setting, or with none if `key` is NULL. */
static void configure(struct config *config, const char *key, const char *value)
{
    struct buf error = {0};
    config_init(config);
    ck_assert(key == NULL || config_set(config, key, value, "the test", &error) == ERR_OK);
    ck_assert_int_eq(config_finish(config, &error), ERR_OK);
}

/* The numbers are recorded from the product's formula: the larger of what the supervisor needs for
 * its buckets (shards) and peers, and what one bucket's process needs for its threads. */
START_TEST(too_few_files_are_refused_with_the_number_that_is_needed)
{
    static const struct {
        const char *key, *value;
        unsigned needed;
    } cases[] = {{NULL, NULL, 59}, {"bucket.count", "32", 80}, {"threads.read", "100", 353}};
    struct config config;
    struct buf error = {0};
    char words[64];
    configure(&config, cases[_i].key, cases[_i].value);
    ck_assert_int_eq(allowance_check_files(&config, cases[_i].needed, &error), ERR_OK);
    ck_assert_int_eq(allowance_check_files(&config, cases[_i].needed - 1, &error), ERR_CONFIG);
    (void)snprintf(words, sizeof words, "expected at least %u ", cases[_i].needed);
    ck_assert(says(&error, words) && says(&error, "ulimit"));
    buf_release(&error);
    config_release(&config);
}
END_TEST

/* Eight threads for reads need 77 open files. */
START_TEST(a_small_store_has_eight_threads_for_reads)
{
    static const struct {
        const char *threads;
        uint32_t buckets, open_files, each;
    } cases[] = {{NULL, 1, 77, 8},    {NULL, 2, 1024, 4}, {NULL, 4, 1024, 2},
                 {NULL, 16, 1024, 2}, {"2", 1, 1024, 2},  {NULL, 1, 76, 2}};
    struct config config;
    struct buf error = {0};
    configure(&config, cases[_i].threads != NULL ? "threads.read" : NULL, cases[_i].threads);
    config.bucket.count = cases[_i].buckets;
    allowance_fit_threads(&config, cases[_i].open_files);
    ck_assert_uint_eq(config.threads.read, cases[_i].each);
    ck_assert_int_eq(allowance_check_files(&config, cases[_i].open_files, &error), ERR_OK);
    config_release(&config);
}
END_TEST

/* The defaults, 256 MiB for blocks and 512 MiB for indexes, are meant for 2048 MiB, and shrink in
 * proportion below that. A quarter of the memory above 2560 MiB is added, of which the index cache
 * gets a quarter: 1056 and 352 MiB at 8192. Nothing is added if the block cache is set. */
START_TEST(only_caches_that_nobody_has_set_follow_the_memory)
{
    static const struct {
        const char *blocks;
        uint64_t memory_mib, blocks_mib, assured_mib, indexes_mib;
        const char *logged;
    } cases[] = {{NULL, 2048, 256, 256, 512, NULL},
                 {NULL, 2560, 256, 256, 512, NULL},
                 {NULL, 8192, 1312, 256, 864, "caches.enlarged"},
                 {"256MiB", 8192, 256, 256, 512, NULL},
                 {NULL, 512, 64, 64, 128, "caches.limited"},
                 {"256MiB", 512, 256, 256, 128, "caches.limited"},
                 {"8GiB", 4096, 8192, 8192, 512, "caches.too_large"}};
    struct config config;
    struct buf lines = {0};
    configure(&config, cases[_i].blocks != NULL ? "cache.capacity_bytes" : NULL, cases[_i].blocks);
    const uint64_t assured = allowance_fit_caches(
        &config, cases[_i].memory_mib * MIB, &(struct log){.sink = keep_line, .sink_ctx = &lines});
    ck_assert_uint_eq(assured, cases[_i].assured_mib * MIB);
    ck_assert_uint_eq(config.cache.capacity_bytes, cases[_i].blocks_mib * MIB);
    ck_assert_uint_eq(config.cache.index_capacity_bytes, cases[_i].indexes_mib * MIB);
    ck_assert(cases[_i].logged != NULL ? says(&lines, cases[_i].logged) : lines.len == 0);
    buf_release(&lines);
    config_release(&config);
}
END_TEST

START_TEST(an_index_cache_that_is_set_leaves_the_addition_to_the_other)
{
    struct config config;
    configure(&config, "cache.index_capacity_bytes", "512MiB");
    (void)allowance_fit_caches(&config, 8192 * MIB, &(struct log){.level = LOG_ERROR});
    ck_assert_uint_eq(config.cache.capacity_bytes, 1664 * MIB);
    ck_assert_uint_eq(config.cache.index_capacity_bytes, 512 * MIB);
    config_release(&config);
}
END_TEST

/* Three nodes share 8 GiB, and their caches would take 4.5 GiB. Each acts on what it saw a step
 * ago. The reserve is 512 MiB and an eighth of the memory, so beside 4000 MiB each cache settles
 * near 885 MiB. */
START_TEST(caches_leave_the_machine_its_reserve)
{
    static const struct {
        /* other programs' memory, and the range of each cache in the end */
        uint64_t others_mib, least_mib, most_mib;
    } phases[] = {{1000, 1536, 1536}, {4000, 830, 940}, {7500, 128, 128}, {500, 1536, 1536}};
    const struct cache_range range = {.assured_bytes = 128 * MIB, .most_bytes = 1536 * MIB};
    uint64_t used = 0;
    for (unsigned i = 0; i < 4; i++) {
        const uint64_t left = (8192 - phases[i].others_mib) * MIB;
        for (unsigned step = 0; step < 50; step++) {
            const struct memory memory = {8192 * MIB, left - min_u64(left, 3 * used)};
            used = min_u64(used + (50 * MIB), allowance_of_cache(&range, used, memory));
        }
        ck_assert_uint_ge(used, phases[i].least_mib * MIB);
        ck_assert_uint_le(used, phases[i].most_mib * MIB);
    }
}
END_TEST

static void write_file(const char *path, const char *text)
{
    FILE *file = fopen(path, "we");
    ck_assert(file != NULL && fputs(text, file) >= 0 && fclose(file) == 0);
}

static void expect_memory(const char *membership, uint64_t total, uint64_t available)
{
    struct memory memory = {.total_bytes = 9000, .available_bytes = 8000};
    write_file("own", membership);
    resources_lower_by_cgroups(&memory, "own", ".");
    ck_assert_uint_eq(memory.total_bytes, total);
    ck_assert_uint_eq(memory.available_bytes, available);
}

/* A cgroup's available memory is its limit less its usage, plus its active and inactive file pages:
 * 2000 - 1500 + 300 for the pod. */
START_TEST(the_lowest_limit_of_the_cgroups_counts)
{
    static const char *const dirs[] = {"memory", "pod", "pod/node", "pod/slowed"};
    static const char *const files[][2] = {
        {"memory/memory.limit_in_bytes", "3000\n"},
        {"memory/memory.usage_in_bytes", "2900\n"},
        {"memory/memory.stat", "active_file 1\ntotal_inactive_file 300\ntotal_active_file 200\n"},
        {"pod/memory.max", "2000\n"},
        {"pod/memory.current", "1500\n"},
        {"pod/memory.stat", "file 900\nshmem 600\ninactive_file 100\nactive_file 200\n"},
        {"pod/node/memory.max", "max\n"},
        {"pod/node/memory.high", "max\n"},
        {"pod/slowed/memory.max", "1800\n"},
        {"pod/slowed/memory.high", "1000\n"},
        {"pod/slowed/memory.current", "700\n"},
        {"own", ""}};
    const unsigned count = sizeof files / sizeof *files;
    char dir[] = "/tmp/sierradb-cgroup-XXXXXX";
    ck_assert(mkdtemp(dir) != NULL && chdir(dir) == 0);
    for (unsigned i = 0; i < 4; i++)
        ck_assert_int_eq(mkdir(dirs[i], 0700), 0);
    for (unsigned i = 0; i < count; i++)
        write_file(files[i][0], files[i][1]);
    expect_memory("", 9000, 8000);
    expect_memory("0::/elsewhere\n", 9000, 8000);
    expect_memory("0::/pod/node\n", 2000, 800);
    expect_memory("0::/pod/slowed\n", 1000, 300);
    expect_memory("5:cpu:/pod\n4:memory:/docker/1234\n", 3000, 600);
    expect_memory("4:cpu,memory,pids:/docker/1234\n", 3000, 600);
    expect_memory("5:cpu:/a:memory:/b\n3:name=memory:/\n", 9000, 8000);
    /* Only a group that the container can't see has a limit. */
    write_file("memory/memory.limit_in_bytes", "9223372036854771712\n");
    write_file("memory/memory.stat", "hierarchical_memory_limit 4000\ntotal_active_file 200\n");
    expect_memory("4:memory:/ecs/task/container\n", 4000, 1300);
    write_file("memory/memory.stat", "hierarchical_memory_limit 9223372036854771712\n");
    expect_memory("4:memory:/ecs/task/container\n", 9000, 8000);
    for (unsigned i = 0; i < count; i++)
        ck_assert_int_eq(unlink(files[i][0]), 0);
    for (unsigned i = 4; i-- > 0;)
        ck_assert_int_eq(rmdir(dirs[i]), 0);
    ck_assert(chdir("/") == 0 && rmdir(dir) == 0);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("allowance");
    tcase_add_loop_test(tcase, too_few_files_are_refused_with_the_number_that_is_needed, 0, 3);
    tcase_add_loop_test(tcase, a_small_store_has_eight_threads_for_reads, 0, 6);
    tcase_add_loop_test(tcase, only_caches_that_nobody_has_set_follow_the_memory, 0, 7);
    tcase_add_test(tcase, an_index_cache_that_is_set_leaves_the_addition_to_the_other);
    tcase_add_test(tcase, caches_leave_the_machine_its_reserve);
    tcase_add_test(tcase, the_lowest_limit_of_the_cgroups_counts);
    return run_case(tcase);
}
