/* Parses the archive's URL, the S3 endpoint, the provider of credentials and the proxy. S3
 * addresses may have only characters that no server or library encodes in its own way. */
#include "common/archive_url.h"

#include <arpa/inet.h>

#define LOWER_LETTERS  "abcdefghijklmnopqrstuvwxyz0123456789"
#define LETTERS        LOWER_LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define HOST_LETTERS   LETTERS "._-:[]"
#define LABEL_LEN_MAX  63U
#define BUCKET_LEN_MAX 255U
#define PREFIX_LEN_MAX 700U /* S3 takes keys of 1,024 bytes */

static struct span without_last_slashes(const char *text, size_t len_min)
{
    struct span span = span_str(text);
    while (span.len > len_min && span.ptr[span.len - 1] == '/')
        span.len--;
    return span;
}

/* Whether no part of the path is "", "." or "..", on which clients and servers disagree. */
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

/* Returns the length of http:// or https://, or 0 if the text begins with neither. */
static size_t scheme_len(const char *text)
{
    return strncmp(text, "https://", 8) == 0 ? 8 : strncmp(text, "http://", 7) == 0 ? 7 : 0;
}

/* Returns the host without its port, and an IPv6 address without its brackets. The result is empty
 * if the text isn't HOST or HOST:PORT. */
static struct span without_port(struct span host)
{
    const bool has_brackets = host.len > 0 && host.ptr[0] == '[';
    const uint8_t *end = memchr(host.ptr, has_brackets ? ']' : ':', host.len);
    if (end == NULL)
        return span_of(host.ptr, has_brackets ? 0 : host.len);
    const size_t len = (size_t)(end - host.ptr);
    for (size_t at = len + has_brackets; at < host.len; at++) {
        const uint8_t byte = host.ptr[at];
        if (at == len + has_brackets ? byte != ':' : byte < '0' || byte > '9')
            return span_of(host.ptr, 0);
    }
    return span_of(host.ptr + has_brackets, len - has_brackets);
}

/* Returns AF_INET or AF_INET6, or AF_UNSPEC for a name. */
static int parse_address(struct span host, uint8_t ret_bytes[static sizeof(struct in6_addr)])
{
    char text[INET6_ADDRSTRLEN] = "";
    const struct span name = without_port(host);
    if (name.len < sizeof text)
        memcpy(text, name.ptr, name.len);
    const int family = host.len > 0 && host.ptr[0] == '[' ? AF_INET6 : AF_INET;
    return inet_pton(family, text, ret_bytes) == 1 ? family : AF_UNSPEC;
}

/* Whether the host is a loopback or link-local address. In IPv6, the agents of AWS use a private
 * prefix in place of a link-local one. */
static bool is_local(struct span host)
{
    static const uint8_t agents[] = {0xfd, 0x00, 0x0e, 0xc2};
    uint8_t bytes[sizeof(struct in6_addr)];
    switch (parse_address(host, bytes)) {
    case AF_INET:
        return bytes[0] == 127 || (bytes[0] == 169 && bytes[1] == 254);
    case AF_INET6:
        return memcmp(bytes, &in6addr_loopback, sizeof bytes) == 0 ||
               memcmp(bytes, agents, sizeof agents) == 0;
    default:
        return span_equal(without_port(host), span_str("localhost"));
    }
}

const char *archive_url_parse(const char *text, struct archive_url *ret_url)
{
    if (scheme_len(text) > 0)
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
    const size_t scheme = scheme_len(text);
    const struct span host = without_last_slashes(text + scheme, 0);
    if (scheme == 0 || host.len == 0 || strspn(text + scheme, HOST_LETTERS) != host.len)
        return "the storage's address as https://HOST or http://HOST:PORT, without a path or a "
               "login";
    *ret_host = host;
    return NULL;
}

const char *archive_provider_url_parse(const char *text, struct span *ret_origin)
{
    const size_t scheme = scheme_len(text);
    const struct span host = span_of(text + scheme, strspn(text + scheme, HOST_LETTERS));
    const char *path = text + scheme + host.len;
    if (scheme == 0 || without_port(host).len == 0 || (path[0] != '\0' && path[0] != '/') ||
        path[strspn(path, LETTERS "._-~/%?&=:+")] != '\0')
        return "the provider's address as https://HOST/PATH, without a login";
    if (scheme == strlen("http://") && !is_local(host))
        return "https://, since credentials would cross the network. Plain HTTP is only for a "
               "loopback or link-local address";
    *ret_origin = span_of(text, scheme + host.len);
    return NULL;
}

const char *archive_proxy_parse(const char *text, struct archive_proxy *ret_proxy)
{
    const size_t scheme = scheme_len(text);
    const char *sign = strrchr(text, '@');
    const char *address = sign != NULL ? sign + 1 : text + scheme;
    const struct span host = without_last_slashes(address, 0);
    if (text[0] != '\0' && (scheme != strlen("http://") || without_port(host).len == 0 ||
                            strspn(address, HOST_LETTERS) != host.len))
        return "http://HOST:PORT or http://USER:PASSWORD@HOST:PORT";
    const size_t login_len = sign != NULL ? (size_t)(sign - text) - scheme : 0;
    *ret_proxy = (struct archive_proxy){span_of(text + scheme, login_len), address};
    return NULL;
}

enum archive_provider archive_provider_of(const char *name)
{
    if (strcmp(name, "web_identity") == 0)
        return ARCHIVE_PROVIDER_WEB_IDENTITY;
    if (strcmp(name, "container") == 0)
        return ARCHIVE_PROVIDER_CONTAINER;
    return strcmp(name, "instance") == 0 ? ARCHIVE_PROVIDER_INSTANCE : ARCHIVE_PROVIDER_NONE;
}

bool archive_bucket_fits_host(struct span bucket, struct span host)
{
    uint8_t bytes[sizeof(struct in6_addr)];
    for (size_t i = 0; i < bucket.len; i++) {
        const bool is_inside = i > 0 && i + 1 < bucket.len;
        if (strchr(is_inside ? LOWER_LETTERS "-" : LOWER_LETTERS, bucket.ptr[i]) == NULL)
            return false;
    }
    return bucket.len <= LABEL_LEN_MAX && parse_address(host, bytes) == AF_UNSPEC;
}
