/* Credentials for S3, and the file that AWS's tools keep them in. Pure. */
#pragma once

#include "common/bytes.h"

/* Printable ASCII, since they go into headers. */
struct credentials {
    char id[256], secret[256];
    char token[8192]; /* may be empty */
};

/* False: one is missing, too long, or has other characters. White space around them is ignored. */
bool credentials_set(struct credentials *credentials, struct span id, struct span secret,
                     struct span token);
/* Lines before the first [section] count for every profile, so a file of shell variables works. */
bool credentials_parse(struct span text, struct span profile, struct credentials *ret_credentials);
