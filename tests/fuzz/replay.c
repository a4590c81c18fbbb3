/* Runs a fuzz target without libFuzzer, with any compiler: each file of its corpus, then seeded
 * mutations of these files. Nothing guides the mutations, so this finds what a change has broken
 * near known inputs; tests/fuzz/run searches further.
 *
 *     TARGET_replay NAME MUTATIONS [FOLDER] */
#include "common/assert.h"
#include "common/buf.h"
#include "tests/sim/prng.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SEED        1u
#define CHANGES_MAX 4u
#define NOISE_MAX   256u /* bytes of an input that comes from no file */

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len);

static int is_input(const struct dirent *entry);
static struct buf read_input(const char *folder, const char *name);
static struct buf noise(struct prng *prng);
static void mutate(struct prng *prng, struct buf *input);
static void run(struct span input);

int main(int argc, char **argv)
{
    ASSERT(argc == 3 || argc == 4);
    unsigned long mutations = strtoul(argv[2], NULL, 10);
    struct dirent **files = NULL;
    int count = argc == 4 ? scandir(argv[3], &files, is_input, alphasort) : 0;
    ASSERT(argc == 3 || count > 0);

    struct prng prng = {.state = SEED};
    for (unsigned long i = 0; i < (unsigned)count + mutations; i++) {
        struct buf input =
            count > 0 ? read_input(argv[3], files[i % (unsigned)count]->d_name) : noise(&prng);
        if (i >= (unsigned)count)
            mutate(&prng, &input);
        run(buf_span(&input));
        buf_release(&input);
    }
    printf("%d files, %lu mutations\nPASSED %s\n", count, mutations, argv[1]);
    for (int i = 0; i < count; i++)
        free(files[i]);
    free((void *)files);
    return EXIT_SUCCESS;
}

static int is_input(const struct dirent *entry)
{
    return entry->d_name[0] != '.';
}

static struct buf read_input(const char *folder, const char *name)
{
    struct buf path = {0}, input = {0};
    buf_printf(&path, "%s/%s", folder, name);
    FILE *file = fopen((const char *)path.ptr, "rbe");
    ASSERT(file != NULL);
    uint8_t block[4096];
    for (size_t got; (got = fread(block, 1, sizeof block, file)) > 0;)
        buf_append(&input, block, got);
    ASSERT(fclose(file) == 0);
    buf_release(&path);
    return input;
}

static struct buf noise(struct prng *prng)
{
    struct buf input = {0};
    size_t len = prng_range(prng, 1, NOISE_MAX);
    prng_fill(prng, buf_extend(&input, len), len);
    return input;
}

static void mutate(struct prng *prng, struct buf *input)
{
    for (uint64_t left = 1 + prng_below(prng, CHANGES_MAX); left > 0 && input->len > 0; left--) {
        size_t at = prng_below(prng, input->len), from = prng_below(prng, input->len);
        switch (prng_below(prng, 4)) {
        case 0:
            input->ptr[at] ^= (uint8_t)(1u << prng_below(prng, 8));
            break;
        case 1:
            input->ptr[at] = (uint8_t)prng_next(prng);
            break;
        case 2: /* a part of it stands in another place, too */
            memmove(input->ptr + at, input->ptr + from,
                    prng_below(prng, input->len - max_u64(at, from)));
            break;
        default:
            input->len = max_u64(at, from);
        }
    }
}

/* Runs the target on a copy of exactly the input's size, so that a sanitizer sees a read past its
 * end. */
static void run(struct span input)
{
    uint8_t *exact = malloc(input.len);
    ASSERT(exact != NULL);
    if (input.len > 0)
        memcpy(exact, input.ptr, input.len);
    LLVMFuzzerTestOneInput(exact, input.len);
    free(exact);
}
