/* The cache's file has a header, and the arrays of segments and objects as they are in memory. Its
 * checksum also covers the structs' sizes, CACHE_VERSION, the storage's endpoint and URL, and the
 * generation. The file is neither synced nor replaced atomically: if it is torn, or belongs to
 * another archive, the checksum fails and both arrays are read as empty. */
#include "archived/ship/cache.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>
#include <xxhash.h>

#include "common/datadir_write.h"

/* Raise this when a field of struct local_segment or struct listed changes its meaning. */
#define CACHE_VERSION 1U
#define URL_NAME      "url"
#define DEVICE_OTHER  UINT64_MAX

struct cache_head {
    uint64_t checksum;
    uint64_t segment_bytes, object_bytes;
};

static int open_cache(const struct config *config, const struct local_log *log, int flags)
{
    struct layout_name name;
    (void)snprintf(name.text, sizeof name.text, CACHE_DIR "/%05" PRIu64, log->salt.bucket);
    return open(layout_path(config->dir, name.text).text, flags | O_CLOEXEC, 0600);
}

static uint64_t checksum(const struct config *config, uint64_t generation,
                         const struct buf *segments, const struct buf *objects)
{
    const uint64_t layout = ((uint64_t)CACHE_VERSION << 32U) +
                            (sizeof(struct local_segment) << 16U) + sizeof(struct listed);
    const struct span parts[] = {span_str(config->archive.endpoint), span_str(config->archive.url),
                                 buf_span(segments), buf_span(objects)};
    uint64_t sum = layout ^ generation;
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++)
        sum = XXH3_64bits_withSeed(parts[i].ptr, parts[i].len, sum);
    return sum;
}

static bool read_array(int fd, uint64_t bytes, struct buf *array)
{
    return bytes == 0 || read(fd, buf_extend(array, bytes), bytes) == (ssize_t)bytes;
}

void cache_read(const struct config *config, uint64_t generation, struct local_log *log,
                struct listing *listing)
{
    struct cache_head head;
    struct stat info;
    const int fd = open_cache(config, log, O_RDONLY);
    if (fd < 0)
        return;
    const bool is_intact =
        fstat(fd, &info) == 0 && read(fd, &head, sizeof head) == sizeof head &&
        max_u64(head.segment_bytes, head.object_bytes) < (uint64_t)info.st_size &&
        read_array(fd, head.segment_bytes, &log->segments) &&
        read_array(fd, head.object_bytes, &listing->objects) &&
        head.checksum == checksum(config, generation, &log->segments, &listing->objects);
    close(fd);
    if (!is_intact)
        log->segments.len = listing->objects.len = 0;
}

void cache_write(const struct config *config, uint64_t generation, const struct local_log *log,
                 const struct listing *listing)
{
    struct cache_head head = {checksum(config, generation, &log->segments, &listing->objects),
                              log->segments.len, listing->objects.len};
    const struct iovec parts[] = {{&head, sizeof head},
                                  {log->segments.ptr, log->segments.len},
                                  {listing->objects.ptr, listing->objects.len}};
    const int fd = open_cache(config, log, O_WRONLY | O_CREAT | O_TRUNC);
    if (fd < 0)
        return;
    (void)!writev(fd, parts, sizeof parts / sizeof *parts); /* a reader notices the rest */
    close(fd);
}

bool cache_read_url(const struct config *config, uint64_t *ret_device)
{
    char text[sizeof(struct layout_path) + 32] = "";
    const size_t len = strlen(config->archive.url);
    const int fd =
        open(layout_path(config->dir, CACHE_DIR "/" URL_NAME).text, O_RDONLY | O_CLOEXEC);
    if (fd < 0 && errno == ENOENT)
        return false;
    if (fd >= 0) {
        (void)!read(fd, text, sizeof text - 1);
        close(fd);
    }
    if (text[0] == '\0') {
        *ret_device = DEVICE_OTHER;
        return true;
    }
    if (strncmp(text, config->archive.url, len) != 0 || (text[len] != '\n' && text[len] != '\0'))
        return false;
    *ret_device = strtoull(text + len, NULL, 10);
    return true;
}

void cache_write_url(const struct config *config, uint64_t device)
{
    struct buf text = {0};
    struct buf error = {0};
    buf_printf(&text, "%s\n%" PRIu64 "\n", config->archive.url, device);
    /* If this fails, the next start tries again. */
    (void)!datadir_write_file(layout_path(config->dir, CACHE_DIR).text, URL_NAME, buf_span(&text),
                              &error);
    buf_release(&text);
    buf_release(&error);
}
