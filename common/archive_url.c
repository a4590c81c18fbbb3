/* Only characters that no server or library encodes in its own way are allowed. */
#include "common/archive_url.h"

#define LETTERS        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
#define BUCKET_LEN_MAX 255U
#define PREFIX_LEN_MAX 700U /* S3 takes keys of 1,024 bytes */

static struct span without_last_slashes(const char *text, size_t len_min)
{
    struct span span = span_str(text);
    while (span.len > len_min && span.ptr[span.len - 1] == '/')
        span.len--;
    return span;
}

/* Clients and servers disagree on "", "." and "..". */
static bool has_plain_parts(struct span path)
{
    const char *text = (const char *)path.ptr;
    for (size_t at = 0; at < path.len;) {
        const size_t len = strcspn(text + at, "/");
        if (len <= 2 && strspn(text + at, ".") == len)
            return false;
        at += len + 1;
    }
    return true;
}

const char *archive_url_parse(const char *text, struct archive_url *ret_url)
{
    if (strncmp(text, "http://", 7) == 0 || strncmp(text, "https://", 8) == 0)
        return "s3://BUCKET/PREFIX or a directory. The server's address belongs in "
               "archive.endpoint";
    if (strncmp(text, "file:/", 6) == 0)
        return "a directory without file://";
    if (!archive_url_is_s3(text) && strstr(text, ":/") != NULL)
        return "s3://BUCKET/PREFIX or a directory. Other services need their S3 interface, as "
               "s3:// with archive.endpoint";
    if (!archive_url_is_s3(text)) {
        *ret_url = (struct archive_url){.prefix = without_last_slashes(text, 1)};
        return NULL;
    }
    const char *bucket = text + strlen(ARCHIVE_S3_SCHEME);
    const size_t len = strspn(bucket, LETTERS "._-");
    if (len < 3 || len > BUCKET_LEN_MAX || (bucket[len] != '\0' && bucket[len] != '/'))
        return "a bucket's name after s3://. The server belongs in archive.endpoint, and keys in "
               "archive.credentials_file";
    const char *prefix = bucket + len + (bucket[len] == '/');
    const struct archive_url url = {span_of(bucket, len), without_last_slashes(prefix, 0)};
    if (prefix[strspn(prefix, LETTERS "._-/")] != '\0' || url.prefix.len > PREFIX_LEN_MAX ||
        !has_plain_parts(url.prefix))
        return "a prefix of up to 700 letters, digits and ._-/, without //, /./ or /../";
    *ret_url = url;
    return NULL;
}

const char *archive_endpoint_parse(const char *text, struct span *ret_host)
{
    const size_t scheme = strncmp(text, "https://", 8) == 0  ? 8
                          : strncmp(text, "http://", 7) == 0 ? 7
                                                             : 0;
    const struct span host = without_last_slashes(text + scheme, 0);
    if (scheme == 0 || host.len == 0 || strspn(text + scheme, LETTERS "._-:[]") != host.len)
        return "the storage's address as https://HOST or http://HOST:PORT, without a path or a "
               "login";
    *ret_host = host;
    return NULL;
}
