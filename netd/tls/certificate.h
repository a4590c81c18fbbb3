/* Loads and checks the certificate and the key of network.tls_cert_file and network.tls_key_file,
 * and notices when these files change. netd and the console serve TLS with them. */
#pragma once

#include <openssl/x509.h>

#include "common/opener.h"

struct certificate {
    /* Both texts are plain, NUL-terminated PEM, whatever else the files contain. */
    struct buf chain_text, key_text;
    X509 *own;              /* the server's certificate */
    STACK_OF(X509) * chain; /* the CAs' certificates, the issuer of `own` first; may be empty */
    EVP_PKEY *key;
    uint64_t begins_s, expires_s; /* the validity period, in Unix time */
};

/* The status of both files at the last check. It is zeroed before the first. */
struct certificate_look {
    struct {
        uint64_t device, inode, bytes, changed_ns;
    } files[2];
};

bool certificate_is_configured(const struct config *config);
/* `opener` may be NULL. With ERR_CONFIG, *error says what is wrong with which file, without a
 * newline. ERR_AGAIN is the same, but it may work later, even if the files don't change. */
enum err certificate_read(const struct config *config, struct opener *opener,
                          struct certificate *ret_certificate, struct buf *error);
/* The same for the supervisor's copies (common/opener.h). Returns false if there are none. */
bool certificate_read_copy(const struct config *config, struct opener *opener,
                           struct certificate *ret_certificate);
void certificate_release(struct certificate *certificate);
/* Checks at a start that the certificate can be served, if one is configured. */
enum err certificate_check(const struct config *config, struct buf *error);
/* Whether a file was written or replaced since the last check. Call it before reading, so that the
 * next check sees a change during the read. */
bool certificate_has_changed(const struct config *config, struct certificate_look *look);
