/* AWS Signature Version 4, for S3. libcurl has its own, but the one of Debian 12 gets common
 * queries wrong. Pure. */
#pragma once

#include <time.h>

#include "archived/storage/credentials.h"
#include "common/buf.h"

struct signed_request {
    const char *method;
    struct span host;  /* the value of the Host header */
    const char *path;  /* percent-encoded */
    const char *query; /* percent-encoded and sorted; may be empty */
    struct span body;
    const char *region;
    struct span sse, sse_kms_key_id; /* server-side encryption of a PUT; may be empty */
    time_t time;
};

/* Appends a query value, percent-encoded. */
void sign_encode(struct buf *out, struct span text);
/* Appends all headers that describe the request, and Authorization. Each ends with a NUL. AWS and
 * Ceph refuse a request that has a further such header, which the signature doesn't cover. */
void sign_request(const struct signed_request *request, const struct credentials *credentials,
                  struct buf *headers);
