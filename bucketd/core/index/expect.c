/* Hints for the CPU's caches, ahead of a key's lookup in many index files. They read only pages
 * that are in memory. */
#include "bucketd/core/index/bloom.h"
#include "bucketd/core/index/file.h"
#include "bucketd/core/index/terms.h"

/* Prefetches these bytes. NULL if their pages aren't loaded. */
static const uint8_t *expect(const struct index_file *file, uint64_t offset, uint64_t len)
{
    if (offset + len > file->layout.page_crcs || !index_file_has(file, offset / INDEX_PAGE) ||
        !index_file_has(file, (offset + len - 1) / INDEX_PAGE))
        return NULL;
    __builtin_prefetch(file->bytes + offset);
    __builtin_prefetch(file->bytes + offset + len - 1);
    return file->bytes + offset;
}

/* A lookup that is only followed, and whose result nobody needs. */
struct chain {
    const struct index_file *file;
    const uint8_t *at; /* what its last step has asked for; NULL: it has ended */
    uint32_t from, to; /* the entries of its bucket */
};
enum chain_step { STEP_BLOOM, STEP_FANOUT, STEP_TAGS, STEP_ENTRY, STEP_NAME, STEP_END };

static const uint8_t *follow(struct chain *chain, enum chain_step step, uint64_t hash)
{
    const struct index_file *file = chain->file;
    const struct index_layout *layout = &file->layout;
    const size_t word = sizeof(uint32_t);
    struct sidx_entry entry;
    switch (step) {
    case STEP_BLOOM:
        return expect(file,
                      layout->bloom + bloom_line(layout->bloom_lines, hash) * BLOOM_LINE_BYTES,
                      BLOOM_LINE_BYTES);
    case STEP_FANOUT:
        return bloom_has(chain->at, hash)
                   ? expect(file, layout->fanout + index_bucket(layout, hash) * word, 2 * word)
                   : NULL;
    case STEP_TAGS:
        chain->from = load_u32(chain->at);
        chain->to = load_u32(chain->at + word);
        return chain->from < chain->to ? expect(file, layout->tags + chain->from * word,
                                                (chain->to - chain->from) * word)
                                       : NULL;
    case STEP_ENTRY:
        for (uint32_t i = chain->from; i < chain->to; i++) {
            if (load_u32(chain->at + (i - chain->from) * word) == index_tag(layout, hash))
                return expect(file, layout->entries + i * sizeof entry, sizeof entry);
        }
        return NULL;
    case STEP_NAME:
        memcpy(&entry, chain->at, sizeof entry);
        return expect(file, layout->names + entry.name * (uint64_t)INDEX_NAME_UNIT, 1);
    case STEP_END:
        break;
    }
    return NULL;
}

void index_expect_stream(struct index *const *indexes, unsigned count, uint32_t partition,
                         struct span stream)
{
    struct chain chains[INDEX_EXPECTED_MAX];
    unsigned left = 0;
    for (unsigned i = 0; i < count; i++) {
        if (indexes[i] != NULL && indexes[i]->files != NULL)
            chains[left++] = (struct chain){.file = &indexes[i]->files->file[INDEX_STREAMS]};
    }
    if (left < 2)
        return;
    /* All files of a bucket have one seed. */
    const uint64_t hash = index_hash_stream(chains[0].file->header.hash_seed, partition, stream);
    for (enum chain_step step = STEP_BLOOM; step < STEP_END; step++) {
        unsigned kept = 0;
        for (unsigned i = 0; i < left; i++) {
            chains[kept] = chains[i];
            chains[kept].at = follow(&chains[kept], step, hash);
            kept += chains[kept].at != NULL;
        }
        left = kept;
    }
}

void index_expect_term(const struct index *index, uint64_t term)
{
    if (index->files == NULL || !index->files->terms_open)
        return;
    const uint8_t *line = follow(&(struct chain){.file = &index->files->terms}, STEP_BLOOM, term);
    __asm__ volatile("" : : "r"(line)); /* GCC drops calls that do nothing but prefetch */
}
