/* Translates between places in the log and sequences of partitions. A list's events have
 * consecutive sequences, so a binary search for an offset gives a sequence.
 *
 * Sequences have no gaps in an intact log. That is how postings_check_seam proves that a corrupt
 * stretch between two parts hides no event: each partition's first sequence after it has its
 * predecessor before it. */
#include "bucketd/core/scan/postings.h"

#include "bucketd/core/log/decode.h"
#include "bucketd/core/scan/partition.h"
#include "common/partition_map.h"

static enum err guess_next_part(struct scans *scans, uint32_t part, uint32_t partition,
                                uint32_t *ret_part);
static enum err find_part(struct scans *scans, uint32_t partition, uint64_t sequence,
                          uint32_t *ret_part);

uint32_t postings_slot_count(const struct scans *scans)
{
    const struct wal_config *config = wal_settings(scans->wal);
    return slot_count(config->bucket, config->bucket_count, config->partition_count);
}

uint32_t postings_partition(const struct scans *scans, uint32_t slot)
{
    const struct wal_config *config = wal_settings(scans->wal);
    return partition_at(config->bucket, slot, config->bucket_count);
}

enum err postings_find(struct scans *scans, uint32_t part, uint32_t slot, uint64_t offset,
                       struct postings *ret_list)
{
    struct postings list = {.partition = postings_partition(scans, slot)};
    enum err err = segments_index(scans->segments, part, &list.index);
    if (err == ERR_OK)
        err = index_find_partition(list.index, list.partition, &list.events);
    if (err != ERR_OK && err != ERR_NOTFOUND)
        return err;
    list.at = offset > UINT32_MAX ? list.events.count : 0;
    for (uint32_t behind = offset > 0 ? list.events.count : 0; list.at < behind;) {
        const uint32_t middle = list.at + (behind - list.at) / 2;
        uint32_t found;
        err = postings_offset(&list, middle, &found);
        if (err != ERR_OK)
            return err;
        if (found < offset)
            list.at = middle + 1;
        else
            behind = middle;
    }
    *ret_list = list;
    return ERR_OK;
}

bool postings_rebuilds(struct scans *scans, uint32_t part, enum err err)
{
    const struct index *index = scans->segments->list[part].index;
    return err == ERR_CORRUPT && (index == NULL || index_in_files(index)) &&
           segments_rebuild(scans->segments, part, &part) == ERR_OK;
}

/* If the partition has no event from there on, the result is the partition's next sequence, which
 * is unknown with `end_unknown`. */
enum err postings_next_sequence(struct scans *scans, uint32_t part, uint32_t slot, uint64_t offset,
                                bool end_unknown, uint64_t *ret_sequence)
{
    const uint32_t partition = postings_partition(scans, slot);
    for (uint32_t i = part; i < scans->segments->count;) {
        struct postings list;
        enum err err = postings_find(scans, i, slot, i == part ? offset : 0, &list);
        if (err != ERR_OK)
            return postings_rebuilds(scans, i, err) ? ERR_CHANGED : err;
        if (list.events.count > 0) {
            *ret_sequence = list.events.first_seq + list.at;
            return ERR_OK;
        }
        if (i == part)
            err = guess_next_part(scans, part, partition, &i);
        else
            i++;
        if (err != ERR_OK)
            return err;
    }
    if (end_unknown)
        return ERR_CORRUPT;
    *ret_sequence = wal_next_seq(scans->wal, partition);
    return ERR_OK;
}

/* Finds the next part that has events of the partition, which may have been idle for many segments.
 * The segment's checkpoint gives the partition's next sequence, and that is looked up. Its CRC
 * isn't checked, so the event before that sequence must prove that the skipped parts have none. If
 * anything fails, the result is simply the next part. */
static enum err guess_next_part(struct scans *scans, uint32_t part, uint32_t partition,
                                uint32_t *ret_part)
{
    struct segments *segments = scans->segments;
    const uint64_t end = wal_next_seq(scans->wal, partition);
    uint64_t sequence;
    uint32_t found = segments->count, before = 0;
    enum err err = segments_start(segments, segments->list[part].number, partition, &sequence);
    if (err == ERR_OK && sequence < end)
        err = find_part(scans, partition, sequence, &found);
    if (err == ERR_OK && found > part + 1 && sequence > 0 && end > 0)
        err = find_part(scans, partition, min_u64(sequence, end) - 1, &before);
    if (err == ERR_AGAIN || err == ERR_CHANGED)
        return err;
    *ret_part = err == ERR_OK && found > part && before <= part ? found : part + 1;
    return ERR_OK;
}

static enum err find_part(struct scans *scans, uint32_t partition, uint64_t sequence,
                          uint32_t *ret_part)
{
    const uint64_t moves = scans->segments->moves;
    struct source source = source_of_sequence(partition, sequence);
    const enum err err = source.ops->seek(scans, NULL, &source, 1);
    if (err != ERR_AGAIN && scans->segments->moves != moves)
        return ERR_CHANGED;
    if (err == ERR_OK)
        *ret_part = source.cursor.i;
    return err;
}

/* A corrupt segment is marked as a hole on both sides, wherever its corruption is. Only the
 * sequences tell whether a hole hides events. */
enum err postings_check_seam(struct scans *scans, uint32_t part, bool end_unknown)
{
    if (!scans->segments->list[part].hole_before)
        return ERR_OK;
    for (uint32_t slot = 0; slot < postings_slot_count(scans); slot++) {
        uint64_t sequence = 0;
        uint32_t before;
        enum err err = postings_next_sequence(scans, part, slot, 0, end_unknown, &sequence);
        if (err == ERR_OK && sequence > 0)
            err = find_part(scans, postings_partition(scans, slot), sequence - 1, &before);
        if (err != ERR_OK)
            return err;
        if (sequence > 0 && before >= part)
            return ERR_CORRUPT;
        scans_count_lookup(scans);
    }
    return ERR_OK;
}
