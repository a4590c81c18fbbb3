/* archive.url: s3://BUCKET/PREFIX, or a directory. Pure. */
#pragma once

#include "common/bytes.h"

#define ARCHIVE_S3_SCHEME "s3://"

/* Views into the text. */
struct archive_url {
    struct span bucket; /* empty: it is a directory */
    struct span prefix; /* or the directory; without a slash at its end */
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
