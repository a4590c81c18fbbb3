/* Prefetches into the CPU's cache the line of a segment's Bloom filter that a lookup of a term will
 * test. A search calls it for many segments first, so that their cache misses overlap. It is only a
 * hint: it never reads the disk, and does nothing unless the filter's page is in the index
 * cache. */
#include "bucketd/core/index/bloom.h"
#include "bucketd/core/index/file.h"
#include "bucketd/core/index/terms.h"

void index_expect_term(const struct index *index, uint64_t term)
{
    const struct index_file *file = index->files != NULL ? index->files->file[INDEX_TERMS] : NULL;
    if (file == NULL || file->pages == NULL)
        return;
    const uint64_t offset =
        file->layout.bloom + bloom_line(file->layout.bloom_lines, term) * BLOOM_LINE_BYTES;
    const struct cached_page *page =
        offset < file->layout.page_crcs ? file->pages[offset / INDEX_PAGE] : NULL;
    if (page == NULL)
        return;
    /* A cached page isn't aligned, so a line of the filter may span two of the CPU's cache
     * lines. */
    __builtin_prefetch(page);
    __builtin_prefetch(page->bytes + offset % INDEX_PAGE);
    __builtin_prefetch(page->bytes + offset % INDEX_PAGE + BLOOM_LINE_BYTES - 1);
    __asm__ volatile("" : : "r"(offset)); /* GCC drops calls that do nothing but prefetch */
}
