/* Remembers the last erasures in bounded memory. An erasure changes no version, so a check of
 * versions wouldn't notice it.
 *
 * New erasures go into the set `newer`. When that is full, it becomes `older`, and the former
 * `older` is reduced to the highest watermark of each partition (`forgotten`). A lookup takes the
 * maximum of all three, so forgetting never makes an answer earlier: a guard may fail needlessly,
 * but never passes wrongly. */
#include "bucketd/core/deletion/last_erasures.h"

/* Enough for about 20,000 streams with their keys. */
#define SET_BYTES_MAX (2U << 20)
#define ANY_STREAM    "*"

static void forget_older(struct last_erasures *last);

void last_erasures_release(struct last_erasures *last)
{
    erasures_clear(&last->newer);
    erasures_clear(&last->older);
    erasures_clear(&last->forgotten);
}

void last_erasures_add(struct last_erasures *last, uint32_t partition,
                       const struct deletion *deletion, uint64_t watermark)
{
    const struct uuid *key = &deletion->partition_key;
    if (last->newer.records.len >= SET_BYTES_MAX)
        forget_older(last);
    erasures_add_below(&last->newer, partition, deletion->stream, watermark);
    erasures_add_below(&last->newer, partition, span_of(key->bytes, sizeof *key), watermark);
}

void last_erasures_forget(struct last_erasures *last, uint32_t partition, uint64_t watermark)
{
    erasures_add_below(&last->forgotten, partition, span_str(ANY_STREAM), watermark);
}

uint64_t last_erasures_find(const struct last_erasures *last, uint32_t partition, struct span name)
{
    return max_u64(erasures_below(&last->forgotten, partition, span_str(ANY_STREAM)),
                   max_u64(erasures_below(&last->older, partition, name),
                           erasures_below(&last->newer, partition, name)));
}

static void forget_older(struct last_erasures *last)
{
    struct erasure erasure;
    for (size_t at = 0; erasures_next(&last->older, &at, &erasure);)
        last_erasures_forget(last, erasure.partition, erasure.range.below);
    erasures_clear(&last->older);
    last->older = last->newer;
    last->newer = (struct erasures){.seed = last->older.seed};
}
