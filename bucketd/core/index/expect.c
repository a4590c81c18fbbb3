/* A hint for the CPU's caches, ahead of a term's lookup in many index files. It reads only pages
 * that are in memory. */
#include "bucketd/core/index/bloom.h"
#include "bucketd/core/index/file.h"
#include "bucketd/core/index/terms.h"

void index_expect_term(const struct index *index, uint64_t term)
{
    if (index->files == NULL || !index->files->terms_open)
        return;
    const struct index_file *file = &index->files->terms;
    const uint64_t offset =
        file->layout.bloom + bloom_line(file->layout.bloom_lines, term) * BLOOM_LINE_BYTES;
    if (offset >= file->layout.page_crcs || !index_file_has(file, offset / INDEX_PAGE))
        return;
    __builtin_prefetch(file->bytes + offset);
    __asm__ volatile("" : : "r"(offset)); /* GCC drops calls that do nothing but prefetch */
}
