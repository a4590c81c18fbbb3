/* Validates and splits the addresses in the archive's settings. archive.url is s3://BUCKET/PREFIX,
 * or a directory. Pure.
 *
 * Each parser returns NULL on success, or else a description of what it expected. That message
 * never repeats the URL, which may contain a password. */
#pragma once

#include "common/bytes.h"

#define ARCHIVE_S3_SCHEME "s3://"

/* The parts of archive.url, as views into the parsed string. */
struct archive_url {
    struct span bucket; /* the S3 bucket; empty for a directory */
    struct span prefix; /* the key prefix or the directory, without a trailing slash */
};

/* The values of archive.credentials_provider. */
enum archive_provider {
    ARCHIVE_PROVIDER_NONE,
    ARCHIVE_PROVIDER_WEB_IDENTITY,
    ARCHIVE_PROVIDER_CONTAINER,
    ARCHIVE_PROVIDER_INSTANCE,
};

/* The parts of archive.proxy, as views into it. Both are empty if no proxy is set. */
struct archive_proxy {
    struct span login;   /* USER:PASSWORD, percent-encoded; may be empty */
    const char *address; /* HOST:PORT, perhaps with a slash */
};

static inline bool archive_url_is_s3(const char *text)
{
    return strncmp(text, ARCHIVE_S3_SCHEME, strlen(ARCHIVE_S3_SCHEME)) == 0;
}

const char *archive_url_parse(const char *text, struct archive_url *ret_url);
/* Parses archive.endpoint. *ret_host includes the port, if there is one. */
const char *archive_endpoint_parse(const char *text, struct span *ret_host);
/* Parses the URL of a credentials provider. Its replies are secret, so plain HTTP is allowed only
 * for a loopback or link-local address. *ret_origin is everything before the path. */
const char *archive_provider_url_parse(const char *text, struct span *ret_origin);
const char *archive_proxy_parse(const char *text, struct archive_proxy *ret_proxy);
/* An unknown name yields ARCHIVE_PROVIDER_NONE. */
enum archive_provider archive_provider_of(const char *name);
/* Whether BUCKET.HOST is a DNS name that the host's wildcard certificate would cover. */
bool archive_bucket_fits_host(struct span bucket, struct span host);
