/* AWS Signature Version 4, for S3. libcurl has its own, but the one of Debian 12 gets common
 * queries wrong. Pure. */
#pragma once

#include <time.h>

#include "archived/storage/credentials.h"
#include "common/buf.h"

struct signed_request {
    const char *method;
    struct span host;  /* as in the header Host */
    const char *path;  /* encoded */
    const char *query; /* encoded and sorted; may be empty */
    struct span body;
    const char *region;
    struct span sse, sse_kms_key_id; /* they go with a PUT; may be empty */
    time_t time;
};

/* Appends a value of a query, encoded. */
void sign_encode(struct buf *out, struct span text);
/* Appends all headers that describe the request, and Authorization. Each ends with a NUL. AWS and
 * Ceph refuse a request that has a further such header, which the signature doesn't cover. */
void sign_request(const struct signed_request *request, const struct credentials *credentials,
                  struct buf *headers);
