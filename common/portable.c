/* Runs before main in the statically linked programs. The host's modules are made for another C
 * library, and so must not be loaded. SSL_CERT_FILE is left alone if it is set. */
#include "common/portable.h"

#include <nss.h>
#include <openssl/crypto.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/assert.h"

static void find_certificates(void);

__attribute__((constructor)) void portable_start(void)
{
    /* Use only the lookup services that are built into the C library. nsswitch.conf and openssl.cnf
     * are ignored, because they may name modules to load. */
    ASSERT(__nss_configure_lookup("hosts", "files dns") == 0);
    ASSERT(__nss_configure_lookup("passwd", "files") == 0);
    ASSERT(__nss_configure_lookup("services", "files") == 0);
    ASSERT(OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL) == 1);
    find_certificates();
}

/* OpenSSL's default is the directory of the Debian system that it was built on. */
static void find_certificates(void)
{
    static const char *const bundles[] = {
        "/etc/ssl/certs/ca-certificates.crt",                /* Debian, Ubuntu, Alpine, Arch */
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Fedora, Red Hat, Amazon */
        "/etc/ssl/ca-bundle.pem",                            /* SUSE */
        "/etc/ssl/cert.pem",
    };
    for (unsigned i = 0; i < sizeof bundles / sizeof *bundles; i++) {
        if (access(bundles[i], R_OK) == 0) {
            ASSERT(setenv("SSL_CERT_FILE", bundles[i], 0) == 0);
            return;
        }
    }
}
