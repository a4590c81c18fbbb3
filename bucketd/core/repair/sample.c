/* The sample of trimmed events names the next event that it wants in advance, so the owner looks up
 * only those offsets. The estimate reads the header of each sampled record, skips those that an
 * earlier compaction has emptied, and multiplies the sum of the lengths by the stride. */
#include "bucketd/core/repair/sample.h"

#include <xxhash.h>

#include "bucketd/core/log/event.h"
#include "bucketd/core/log/segment.h"

/* Enough for nearly every emptied event, which is recognized only if it is read whole. */
#define PEEK_BYTES 512U

static uint64_t draw(const struct sample *sample, uint64_t number)
{
    return XXH3_64bits_withSeed(&number, sizeof number, sample->seed + sample->doublings);
}

void sample_add(struct sample *sample, uint32_t offset)
{
    sample->offsets[sample->count++] = offset;
    if (sample->count == SAMPLE_EVENTS) {
        sample->count /= 2;
        sample->doublings++;
        for (size_t i = 0; i < sample->count; i++)
            sample->offsets[i] = sample->offsets[(2 * i) + (draw(sample, i) % 2)];
    }
    const uint64_t stride = 1ULL << sample->doublings;
    sample->wanted = (sample->count * stride) + (draw(sample, sample->count) % stride);
}

uint64_t sample_estimate_bytes(const struct sample *sample, struct disk *disk, uint64_t segment)
{
    char path[48];
    struct file *file = NULL;
    uint64_t sum = 0;
    wal_data_path(segment, false, path);
    if (disk->ops->open(disk, path, OPEN_RANDOM, &file) != ERR_OK)
        return 0;
    for (uint32_t i = 0; i < sample->count; i++) {
        uint8_t bytes[PEEK_BYTES];
        struct event_read event;
        size_t len = 0;
        if (disk->ops->pread(disk, file, sample->offsets[i], bytes, sizeof bytes, &len) != ERR_OK)
            continue;
        if (!event_read(span_of(bytes, len), &event) || (event.view.more & MORE_EMPTIED) == 0)
            sum += wal_record_len(span_of(bytes, len));
    }
    disk->ops->close(disk, file);
    return sum << sample->doublings;
}
