/* Writes and checks SHA256SUMS. */
#include "supervisor/files/sums.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/evp.h>

#include "common/assert.h"
#include "common/hex.h"

#define READ_BYTES (1u << 20)
/* A line is the sum, two spaces and the name. */
#define NAME_AT (SUM_TEXT_SIZE - 1 + 2)

/* Who is told how much was read; fn may be NULL. */
struct told {
    void (*fn)(void *ctx, uint64_t bytes);
    void *ctx;
};

static bool sum_of(const char *dir, const char *name, const struct told *told,
                   char ret_sum[static SUM_TEXT_SIZE]);

bool sums_add(struct buf *sums, const char *dir, const char *name)
{
    const struct told nobody = {0};
    char sum[SUM_TEXT_SIZE];
    if (!sum_of(dir, name, &nobody, sum)) {
        fprintf(stderr, "sierradb: %s/%s: %s\n", dir, name, strerror(errno));
        return false;
    }
    buf_printf(sums, "%s  %s\n", sum, name);
    return true;
}

bool sums_next(struct span *sums, struct span *ret_sum, struct span *ret_name)
{
    const uint8_t *end = sums->len > 0 ? memchr(sums->ptr, '\n', sums->len) : NULL;
    size_t len = end != NULL ? (size_t)(end - sums->ptr) : 0;
    if (len <= NAME_AT)
        return false;
    *ret_sum = span_of(sums->ptr, SUM_TEXT_SIZE - 1);
    *ret_name = span_of(sums->ptr + NAME_AT, len - NAME_AT);
    *sums = span_of(end + 1, sums->len - len - 1);
    return true;
}

bool sums_find(struct span sums, const char *name, char ret_sum[static SUM_TEXT_SIZE])
{
    struct span sum, found;
    while (sums_next(&sums, &sum, &found)) {
        if (!span_equal(found, span_str(name)))
            continue;
        memcpy(ret_sum, sum.ptr, sum.len);
        ret_sum[sum.len] = '\0';
        return true;
    }
    return false;
}

enum err sums_read(const char *dir, struct buf *ret_sums)
{
    char path[4096];
    snprintf(path, sizeof path, "%s/" SUMS_FILE, dir);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return errno == ENOENT ? ERR_NOTFOUND : ERR_IO;
    struct buf sums = {0};
    ssize_t len;
    while ((len = read(fd, buf_reserve(&sums, READ_BYTES), READ_BYTES)) > 0)
        sums.len += (size_t)len;
    close(fd);
    if (len < 0)
        buf_release(&sums);
    else
        *ret_sums = sums;
    return len < 0 ? ERR_IO : ERR_OK;
}

bool sums_find_dir(const char *dir, char ret_name[static 256])
{
    DIR *listed = opendir(dir);
    ret_name[0] = '\0';
    for (struct dirent *entry; listed != NULL && (entry = readdir(listed)) != NULL;) {
        char path[8192];
        snprintf(path, sizeof path, "%s/%s/" SUMS_FILE, dir, entry->d_name);
        if (entry->d_name[0] != '.' && strcmp(entry->d_name, ret_name) > 0 &&
            access(path, F_OK) == 0)
            snprintf(ret_name, 256, "%s", entry->d_name);
    }
    if (listed != NULL)
        closedir(listed);
    return ret_name[0] != '\0';
}

uint64_t sums_bytes(struct span sums, const char *dir)
{
    struct span sum, name;
    uint64_t bytes = 0;
    while (sums_next(&sums, &sum, &name)) {
        char path[4096];
        struct stat info;
        snprintf(path, sizeof path, "%s/%.*s", dir, (int)name.len, (const char *)name.ptr);
        if (stat(path, &info) == 0)
            bytes += (uint64_t)info.st_size;
    }
    return bytes;
}

bool sums_check(struct span sums, const char *dir, void (*on_read)(void *ctx, uint64_t bytes),
                void *ctx, struct buf *wrong)
{
    const struct told told = {.fn = on_read, .ctx = ctx};
    struct span sum, name;
    while (sums_next(&sums, &sum, &name)) {
        char path[4096], found[SUM_TEXT_SIZE];
        snprintf(path, sizeof path, "%.*s", (int)name.len, (const char *)name.ptr);
        bool read = sum_of(dir, path, &told, found);
        if (read && span_equal(sum, span_str(found)))
            continue;
        buf_printf(wrong, "%s/%s: %s", dir, path,
                   read ? "corrupt: its checksum differs from " SUMS_FILE : strerror(errno));
        return false;
    }
    if (sums.len > 0)
        buf_printf(wrong, "%s/" SUMS_FILE ": damaged", dir);
    return sums.len == 0;
}

/* False: errno says why. */
static bool sum_of(const char *dir, const char *name, const struct told *told,
                   char ret_sum[static SUM_TEXT_SIZE])
{
    char path[8192];
    uint8_t digest[EVP_MAX_MD_SIZE];
    snprintf(path, sizeof path, "%s/%s", dir, name);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    EVP_MD_CTX *sha = EVP_MD_CTX_new();
    uint8_t *bytes = malloc(READ_BYTES);
    ASSERT(sha != NULL && bytes != NULL && EVP_DigestInit_ex(sha, EVP_sha256(), NULL) == 1);
    ssize_t len;
    while ((len = read(fd, bytes, READ_BYTES)) > 0) {
        ASSERT(EVP_DigestUpdate(sha, bytes, (size_t)len) == 1);
        if (told->fn != NULL)
            told->fn(told->ctx, (uint64_t)len);
    }
    int problem = errno;
    ASSERT(EVP_DigestFinal_ex(sha, digest, NULL) == 1);
    hex_format(span_of(digest, SUM_TEXT_SIZE / 2), ret_sum);
    EVP_MD_CTX_free(sha);
    free(bytes);
    close(fd);
    errno = problem;
    return len == 0;
}
