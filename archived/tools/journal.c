/* The journal is an array of records, in the order of their entries. A record holds for the entries
 * from its `after` up to its `last`, or up to the next record if that begins earlier. */
#include "archived/tools/journal.h"

#include <xxhash.h>

#include "common/assert.h"

#define JOURNAL_FILE "journal"
/* Another layout needs another seed, so that an upgraded program trusts no old record. */
#define CHECKSUM_SEED 1U

struct record {
    uint64_t after, last;
    uint64_t fingerprint;
    struct provenance provenance;
    uint64_t checksum;
};

static enum err read_records(struct journal *journal);
static uint64_t fingerprint_of(const struct journal *journal, uint64_t after, uint64_t last);
static uint64_t checksum_of(const struct record *record);

enum err journal_open(struct journal *journal, uint64_t *ret_valid_idx, bool *ret_is_outdated)
{
    const enum err err = read_records(journal);
    if (err != ERR_OK)
        return err;
    uint64_t valid_idx = 0;
    bool is_outdated = false;
    size_t count = 0;
    for (; count < BUF_COUNT(struct record, &journal->records); count++) {
        const struct record *record = &BUF_ITEMS(struct record, &journal->records)[count];
        if (record->checksum != checksum_of(record)) {
            /* The torn record may have begun inside the previous one's range, so that range isn't
             * trusted either. */
            valid_idx = count > 0 ? record[-1].after : 0;
            break;
        }
        is_outdated = record->after > valid_idx ||
                      record->fingerprint != fingerprint_of(journal, record->after, record->last);
        valid_idx = is_outdated ? min_u64(valid_idx, record->after) : record->last;
        if (is_outdated)
            break;
    }
    journal->records.len = count * sizeof(struct record);
    *ret_valid_idx = valid_idx;
    *ret_is_outdated = is_outdated;
    return ERR_OK;
}

void journal_close(struct journal *journal)
{
    if (journal->file != NULL)
        journal->disk->ops->close(journal->disk, journal->file);
    buf_release(&journal->records);
}

enum err journal_truncate(struct journal *journal, uint64_t last_idx)
{
    const struct record *records = BUF_ITEMS(struct record, &journal->records);
    size_t count = BUF_COUNT(struct record, &journal->records);
    while (count > 0 && records[count - 1].after >= last_idx)
        count--;
    journal->records.len = count * sizeof *records;
    return journal->disk->ops->truncate(journal->disk, journal->file, journal->records.len);
}

enum err journal_add(struct journal *journal, uint64_t after, struct provenance provenance)
{
    struct record record = {.after = after, .provenance = provenance};
    ASSERT(listing_choose(journal->listing, after, &record.last) != NULL);
    record.fingerprint = fingerprint_of(journal, after, record.last);
    record.checksum = checksum_of(&record);
    const uint64_t offset = journal->records.len;
    BUF_PUSH(struct record, &journal->records, record);
    return journal->disk->ops->pwrite(journal->disk, journal->file, offset, &record, sizeof record);
}

struct provenance journal_provenance(const struct journal *journal)
{
    struct provenance all = {0};
    for (size_t i = 0; i < BUF_COUNT(struct record, &journal->records); i++) {
        const struct provenance *one = &BUF_ITEMS(struct record, &journal->records)[i].provenance;
        all.data_format = max_u64(all.data_format, one->data_format);
        all.is_from_older_copy |= one->is_from_older_copy;
        all.unerased_idx = max_u64(all.unerased_idx, one->unerased_idx);
        all.lacks_undo |= one->lacks_undo;
    }
    return all;
}

static enum err read_records(struct journal *journal)
{
    struct disk *disk = journal->disk;
    uint64_t size = 0;
    enum err err = disk->ops->open(disk, JOURNAL_FILE, OPEN_WRITE, &journal->file);
    if (err == ERR_NOTFOUND)
        return disk->ops->open(disk, JOURNAL_FILE, OPEN_CREATE, &journal->file);
    if (err == ERR_OK)
        err = disk->ops->size(disk, journal->file, &size);
    if (err == ERR_OK && size > 0)
        err = disk->ops->pread(disk, journal->file, 0, buf_reserve(&journal->records, size), size,
                               &journal->records.len);
    return err;
}

/* Hashes the name of the object that a restore chooses for the entries in (after, last]. A restore
 * that undoes deletions may use the overlapping objects too, so their names count then. A name has
 * the hash of its object's entries, so equal names mean equal content. Returns 0 if no single
 * object is chosen for all these entries. */
static uint64_t fingerprint_of(const struct journal *journal, uint64_t after, uint64_t last)
{
    const struct listing *listing = journal->listing;
    uint64_t chosen_last = 0;
    const struct listed *chosen = listing_choose(listing, after, &chosen_last);
    if (chosen == NULL || chosen_last < last)
        return 0;
    uint64_t hash = XXH3_64bits(&chosen->name, sizeof chosen->name);
    const size_t end = journal->undoes_deletions ? listing_first_from(listing, last) : 0;
    for (size_t i = listing_first_reaching(listing, after); i < end; i++) {
        const struct listed *copy = listing_at(listing, i);
        if (copy != chosen && copy->owner != OWNER_FOREIGN &&
            copy->usable_idx > max_u64(after, copy->name.after))
            hash = XXH3_64bits_withSeed(&copy->name, sizeof copy->name, hash);
    }
    return hash | 1U;
}

static uint64_t checksum_of(const struct record *record)
{
    return XXH3_64bits_withSeed(record, offsetof(struct record, checksum), CHECKSUM_SEED);
}
