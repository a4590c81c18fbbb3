/* Credentials for S3, the file that AWS's tools keep them in, and when they are renewed. Pure. */
#pragma once

#include "common/buf.h"

/* Printable ASCII, since they go into headers. */
struct credentials {
    char id[256], secret[256];
    char token[32768]; /* may be empty */
};

/* When credentials are renewed, in milliseconds of a monotonic clock. A zeroed one is due. */
struct validity {
    uint64_t renew_ms, end_ms;
    uint64_t failed_ms; /* when the last renewal failed, or 0 */
};

/* Ignores white space around the values. Returns false if the id or the secret is missing, or if a
 * value is too long or not printable ASCII. */
bool credentials_set(struct credentials *credentials, struct span id, struct span secret,
                     struct span token);
/* Lines before the first [section] count for every profile, so a file of shell variables works. */
bool credentials_parse(struct span text, struct span profile, struct credentials *ret_credentials);
bool credentials_equal(const struct credentials *one, const struct credentials *other);
/* Replaces *token by the text without the white space around it. Returns false if that is empty, or
 * can't be a header's value. */
bool credentials_take_token(struct span text, struct buf *token);
/* Wipes the whole buffer, and releases it. */
void secret_release(struct buf *secret);

struct validity validity_of_role(uint64_t now_ms, uint64_t lasts_ms);
/* A file tells no end, and may be replaced at any time. */
struct validity validity_of_file(uint64_t now_ms);
/* Makes a renewal due, because the storage has refused the credentials before their end. */
void validity_on_refused(struct validity *validity);
bool validity_is_due(const struct validity *validity, uint64_t now_ms);
