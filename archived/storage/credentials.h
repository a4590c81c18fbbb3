/* Parses credentials for S3, also from the file of AWS's tools, and schedules their renewal.
 * Pure. */
#pragma once

#include "common/secret_file.h"

/* All values are printable ASCII, since they go into HTTP headers. */
struct credentials {
    char id[256], secret[256];
    char token[32768]; /* may be empty */
};

/* When credentials are renewed, in milliseconds of a monotonic clock. A zeroed one is due. */
struct validity {
    uint64_t renew_ms, end_ms; /* when to renew them, and when they expire */
    uint64_t failed_ms;        /* when the last renewal failed, or 0 */
};

/* Ignores white space around the values. Returns false if the id or the secret is missing, or if a
 * value is too long or not printable ASCII. */
bool credentials_set(struct credentials *credentials, struct span id, struct span secret,
                     struct span token);
/* Parses one profile of an AWS credentials file, and fails as credentials_set does. Lines before
 * the first [section] count for every profile, so a file of shell variables works. */
bool credentials_parse(struct span text, struct span profile, struct credentials *ret_credentials);
bool credentials_equal(const struct credentials *one, const struct credentials *other);
/* Replaces *token by the text, which may have spaces. Returns false unless it is a line of ASCII.
 */
bool credentials_take_token(struct span text, struct buf *token);
/* Replaces *token by a file's only secret. On failure, *why is as for secret_file_parse. */
bool credentials_parse_token(struct span text, struct buf *token, struct buf *why);

/* A role's credentials are renewed 15 minutes before they expire, or halfway if that is later. */
struct validity validity_of_role(uint64_t now_ms, uint64_t lasts_ms);
/* A file's credentials have no expiry. It may be replaced at any time, so it is read every 2 s. */
struct validity validity_of_file(uint64_t now_ms);
/* Makes a renewal due, because the storage has refused the credentials before their expiry. */
void validity_on_refused(struct validity *validity);
/* Whether to renew now. A failed renewal is followed by a pause of 0.5 to 30 s. */
bool validity_is_due(const struct validity *validity, uint64_t now_ms);
