/* The addresses in the archive's settings. archive.url is s3://BUCKET/PREFIX, or a directory.
 * Pure. */
#pragma once

#include "common/bytes.h"

#define ARCHIVE_S3_SCHEME "s3://"

/* Views into the text. */
struct archive_url {
    struct span bucket; /* empty: it is a directory */
    struct span prefix; /* or the directory; without a slash at its end */
};

/* archive.credentials_provider. */
enum archive_provider {
    ARCHIVE_PROVIDER_NONE,
    ARCHIVE_PROVIDER_WEB_IDENTITY,
    ARCHIVE_PROVIDER_CONTAINER,
    ARCHIVE_PROVIDER_INSTANCE,
};

/* Views into archive.proxy. Both are empty if it is. */
struct archive_proxy {
    struct span login;   /* USER:PASSWORD, percent-encoded; may be empty */
    const char *address; /* HOST:PORT, perhaps with a slash */
};

static inline bool archive_url_is_s3(const char *text)
{
    return strncmp(text, ARCHIVE_S3_SCHEME, strlen(ARCHIVE_S3_SCHEME)) == 0;
}

/* Returns what was expected instead, or NULL. No text of these repeats the URL: it may have a
 * password in it. */
const char *archive_url_parse(const char *text, struct archive_url *ret_url);
/* The same for archive.endpoint. *ret_host: with its port, if it has one. */
const char *archive_endpoint_parse(const char *text, struct span *ret_host);
/* The same for a provider's URL. Secrets travel there, so plain HTTP must stay on this machine or
 * its link. *ret_origin: all before the path. */
const char *archive_provider_url_parse(const char *text, struct span *ret_origin);
const char *archive_proxy_parse(const char *text, struct archive_proxy *ret_proxy);
/* ARCHIVE_PROVIDER_NONE also for an unknown name. */
enum archive_provider archive_provider_of(const char *name);
/* BUCKET.HOST is a name that the host's wildcard certificate covers. */
bool archive_bucket_fits_host(struct span bucket, struct span host);
