/* Reads a certificate and its key, and tells whether they belong together. */
#include "netd/tls/certificate.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/assert.h"

#define FILE_BYTES_MAX (256u << 10)
/* What OpenSSL asks of a server's key by default: RSA with 2048 bits has 112. */
#define SECURITY_BITS_MIN 112

static enum err refuse(struct buf *error, const char *key, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
static enum err read_text(const char *name, const char *path, bool is_secret, struct buf *text,
                          struct buf *error);
static enum err parse_chain(const struct config *config, struct certificate *certificate,
                            struct buf *error);
static enum err parse_key(const struct config *config, struct certificate *certificate,
                          struct buf *error);
static int no_passphrase(char *to, int size, int writes, void *ctx);
static enum err try_to_serve(const struct config *config, const struct certificate *certificate,
                             struct buf *error);

bool certificate_is_configured(const struct config *config)
{
    return config->network.tls_cert_file[0] != '\0';
}

enum err certificate_read(const struct config *config, struct certificate *ret_certificate,
                          struct buf *error)
{
    struct certificate certificate = {0};
    enum err err = read_text("tls_cert_file", config->network.tls_cert_file, false,
                             &certificate.chain_text, error);
    if (err == ERR_OK)
        err = read_text("tls_key_file", config->network.tls_key_file, true, &certificate.key_text,
                        error);
    if (err == ERR_OK)
        err = parse_chain(config, &certificate, error);
    if (err == ERR_OK)
        err = parse_key(config, &certificate, error);
    ERR_clear_error();
    if (err != ERR_OK) {
        certificate_release(&certificate);
        return err;
    }
    *ret_certificate = certificate;
    return ERR_OK;
}

void certificate_release(struct certificate *certificate)
{
    if (certificate->key_text.len > 0)
        explicit_bzero(certificate->key_text.ptr, certificate->key_text.len);
    buf_release(&certificate->key_text);
    buf_release(&certificate->chain_text);
    X509_free(certificate->own);
    sk_X509_pop_free(certificate->chain, X509_free);
    EVP_PKEY_free(certificate->key);
    *certificate = (struct certificate){0};
}

enum err certificate_check(const struct config *config, struct buf *error)
{
    struct certificate certificate;
    if (!certificate_is_configured(config))
        return ERR_OK;
    enum err err = certificate_read(config, &certificate, error);
    if (err != ERR_OK)
        return err;
    err = try_to_serve(config, &certificate, error);
    certificate_release(&certificate);
    return err;
}

bool certificate_has_changed(const struct config *config, struct certificate_look *look)
{
    const char *const paths[] = {config->network.tls_cert_file, config->network.tls_key_file};
    struct certificate_look now = {0};
    for (unsigned i = 0; i < 2; i++) {
        struct stat file;
        if (stat(paths[i], &file) != 0)
            continue; /* zeros: it isn't there */
        now.files[i].device = file.st_dev;
        now.files[i].inode = file.st_ino;
        now.files[i].bytes = (uint64_t)file.st_size;
        now.files[i].changed_ns =
            (uint64_t)file.st_ctim.tv_sec * 1000000000 + (uint64_t)file.st_ctim.tv_nsec;
    }
    bool changed = memcmp(&now, look, sizeof now) != 0;
    *look = now;
    return changed;
}

static enum err refuse(struct buf *error, const char *key, const char *format, ...)
{
    char text[512];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    buf_printf(error, "network.%s: expected %s", key, text);
    return ERR_CONFIG;
}

static enum err read_text(const char *name, const char *path, bool is_secret, struct buf *text,
                          struct buf *error)
{
    /* Without blocking: the path may be that of a FIFO, which isn't read. */
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);
    if (fd < 0)
        return refuse(error, name, "a file in PEM format, got '%.300s': %s", path, strerror(errno));
    struct stat file;
    bool regular = fstat(fd, &file) == 0 && S_ISREG(file.st_mode);
    bool closed = !is_secret || (file.st_mode & 027) == 0; /* as for network.password_file */
    ssize_t len = 0;
    while (regular && closed && text->len <= FILE_BYTES_MAX &&
           (len = read(fd, buf_reserve(text, 65536), 65536)) > 0)
        text->len += (size_t)len;
    close(fd);
    if (!regular || len < 0)
        return refuse(error, name, "a regular file, got '%.300s'", path);
    if (!closed)
        return refuse(error, name,
                      "a file that nobody else may use (chmod 600), got mode %03o of '%.300s'",
                      file.st_mode & 0777u, path);
    if (text->len > FILE_BYTES_MAX)
        return refuse(error, name, "at most %u bytes, got more in '%.300s'", FILE_BYTES_MAX, path);
    buf_append_zeros(text, 1);
    return ERR_OK;
}

static BIO *reader_of(const struct buf *text)
{
    BIO *reader = BIO_new_mem_buf(text->ptr, (int)text->len - 1);
    ASSERT(reader != NULL);
    return reader;
}

/* The server's own certificate stands first. */
static enum err parse_chain(const struct config *config, struct certificate *certificate,
                            struct buf *error)
{
    struct tm expires;
    BIO *reader = reader_of(&certificate->chain_text);
    certificate->chain = sk_X509_new_null();
    ASSERT(certificate->chain != NULL);
    ERR_clear_error();
    certificate->own = PEM_read_bio_X509(reader, NULL, no_passphrase, NULL);
    for (X509 *next = certificate->own; next != NULL;) {
        next = PEM_read_bio_X509(reader, NULL, no_passphrase, NULL);
        ASSERT(next == NULL || sk_X509_push(certificate->chain, next) > 0);
    }
    BIO_free(reader);
    unsigned long end = ERR_peek_last_error();
    bool whole = ERR_GET_LIB(end) == ERR_LIB_PEM && ERR_GET_REASON(end) == PEM_R_NO_START_LINE;
    if (certificate->own == NULL || !whole ||
        ASN1_TIME_to_tm(X509_get0_notAfter(certificate->own), &expires) != 1)
        return refuse(error, "tls_cert_file", "a certificate in PEM format in '%.300s'",
                      config->network.tls_cert_file);
    struct tm begins;
    if (ASN1_TIME_to_tm(X509_get0_notBefore(certificate->own), &begins) == 1 &&
        begins.tm_year >= 70)
        certificate->begins_s = (uint64_t)timegm(&begins);
    time_t expires_s = timegm(&expires);
    certificate->expires_s = expires_s > 0 ? (uint64_t)expires_s : 0;
    return ERR_OK;
}

static enum err parse_key(const struct config *config, struct certificate *certificate,
                          struct buf *error)
{
    const char *path = config->network.tls_key_file;
    BIO *reader = reader_of(&certificate->key_text);
    certificate->key = PEM_read_bio_PrivateKey(reader, NULL, no_passphrase, NULL);
    BIO_free(reader);
    if (certificate->key == NULL)
        return refuse(error, "tls_key_file",
                      "a private key in PEM format, without a passphrase, in '%.300s'", path);
    if (X509_check_private_key(certificate->own, certificate->key) != 1)
        return refuse(error, "tls_key_file",
                      "the key of the certificate in '%.200s', got another one in '%.200s'",
                      config->network.tls_cert_file, path);
    if (EVP_PKEY_get_security_bits(certificate->key) < SECURITY_BITS_MIN)
        return refuse(error, "tls_key_file",
                      "a stronger key (P-256, or RSA with 2048 bits), got a weak one in '%.300s'",
                      path);
    return ERR_OK;
}

/* OpenSSL would ask for one at the terminal. */
static int no_passphrase(char *to, int size, int writes, void *ctx)
{
    (void)to;
    (void)size;
    (void)writes;
    (void)ctx;
    return -1;
}

/* The system's settings of OpenSSL say what is too weak: a signature with SHA-1, for one. */
static enum err try_to_serve(const struct config *config, const struct certificate *certificate,
                             struct buf *error)
{
    SSL_CTX *context = SSL_CTX_new(TLS_server_method());
    ASSERT(context != NULL);
    ERR_clear_error();
    bool taken = SSL_CTX_use_cert_and_key(context, certificate->own, certificate->key,
                                          certificate->chain, 1) == 1;
    const char *why = ERR_reason_error_string(ERR_peek_error());
    ERR_clear_error();
    SSL_CTX_free(context);
    return taken ? ERR_OK
                 : refuse(error, "tls_cert_file",
                          "a certificate that OpenSSL serves, got '%.300s': %s",
                          config->network.tls_cert_file, why);
}
