/* Loads the node's certificate and key, and accepts them only if they can be served:
 * 1. Both files are read, within a size limit. The key's file may be readable by its group, but
 *    gives others nothing.
 * 2. Their text is tidied, because OpenSSL skips some PEM blocks that editors and `cat` produce.
 * 3. The key picks the node's own certificate from the file, in whatever order that is.
 * 4. The rest is sorted into a chain, and both are printed again as clean PEM.
 * 5. A trial with OpenSSL applies the system's rules on weak keys and signatures.
 *
 * Each failure gives a message that names the setting. Buffers with the key's text are wiped. */
#include "netd/tls/certificate.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/censor.h"
#include "common/lines.h"
#include "common/utf8.h"

#define FILE_BYTES_MAX (256u << 10)
/* The strength that OpenSSL demands of a server's key by default. RSA with 2048 bits has 112. */
#define SECURITY_BITS_MIN 112

static enum err refuse(struct buf *error, const char *key, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
static enum err read_text(struct opener *opener, enum opener_file which, const char *path,
                          struct buf *text, struct buf *error);
static void tidy(struct buf *text);
static void wipe(struct buf *text);
static enum err parse_chain(const struct config *config, struct certificate *certificate,
                            struct buf *error);
static enum err parse_key(const struct config *config, struct certificate *certificate,
                          struct buf *error);
static void sort_chain(struct certificate *certificate);
static void print_anew(struct certificate *certificate);
static void take_text(BIO *writer, struct buf *text);
static int no_passphrase(char *to, int size, int writes, void *ctx);
static enum err try_to_serve(const struct config *config, const struct certificate *certificate,
                             struct buf *error);

bool certificate_is_configured(const struct config *config)
{
    return config->network.tls_cert_file[0] != '\0';
}

enum err certificate_read(const struct config *config, struct opener *opener,
                          struct certificate *ret_certificate, struct buf *error)
{
    struct certificate certificate = {0};
    enum err err = read_text(opener, OPENER_CERTIFICATE, config->network.tls_cert_file,
                             &certificate.chain_text, error);
    if (err == ERR_OK)
        err = read_text(opener, OPENER_KEY, config->network.tls_key_file, &certificate.key_text,
                        error);
    if (err == ERR_OK)
        err = parse_chain(config, &certificate, error);
    if (err == ERR_OK)
        err = parse_key(config, &certificate, error);
    if (err == ERR_OK) {
        sort_chain(&certificate);
        print_anew(&certificate);
        err = try_to_serve(config, &certificate, error);
    }
    ERR_clear_error();
    if (err != ERR_OK) {
        certificate_release(&certificate);
        return err;
    }
    *ret_certificate = certificate;
    return ERR_OK;
}

bool certificate_read_copy(const struct config *config, struct opener *opener,
                           struct certificate *ret_certificate)
{
    struct buf ignored = {0};
    if (opener == NULL)
        return false;
    opener->wants_copy = true;
    const enum err err = certificate_read(config, opener, ret_certificate, &ignored);
    opener->wants_copy = false;
    buf_release(&ignored);
    return err == ERR_OK;
}

void certificate_release(struct certificate *certificate)
{
    wipe(&certificate->key_text);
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
    enum err err = certificate_read(config, NULL, &certificate, error);
    if (err == ERR_OK)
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

static enum err read_text(struct opener *opener, enum opener_file which, const char *path,
                          struct buf *text, struct buf *error)
{
    bool is_secret = which == OPENER_KEY;
    const char *name = is_secret ? "tls_key_file" : "tls_cert_file";
    int fd = opener_open(opener, which, path);
    if (fd < 0) {
        bool passes = opener_error_passes(errno);
        enum err err = refuse(error, name, "a file in PEM format, got '%.300s': %s",
                              is_secret ? censor_path(path, errno) : path, strerror(errno));
        return passes ? ERR_AGAIN : err;
    }
    struct stat file;
    bool regular = fstat(fd, &file) == 0 && S_ISREG(file.st_mode);
    /* A key file's mode has the same rule as that of network.password_file. */
    bool closed = !is_secret || (file.st_mode & 027) == 0;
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
    const char *fault = text_check_encoding(buf_span(text));
    if (fault != NULL)
        return refuse(error, name,
                      "a file in PEM format, but '%.300s' %s; or convert DER or PKCS#12 with "
                      "openssl",
                      path, fault);
    tidy(text);
    return ERR_OK;
}

/* Removes indents and CRs, with which OpenSSL skips a block, and separates two blocks that `cat`
 * has put into one line. Ends the text with a NUL. */
static void tidy(struct buf *text)
{
    struct buf tidied = {0};
    /* The buffer never moves, and so leaves no copy of a key. */
    buf_reserve(&tidied, 2 * text->len + 2);
    for (struct span rest = buf_span(text); rest.len > 0;) {
        struct span line = lines_take(&rest);
        while (line.len > 0 && (line.ptr[0] == ' ' || line.ptr[0] == '\t'))
            line = span_of(line.ptr + 1, line.len - 1);
        const uint8_t *joint = memmem(line.ptr, line.len, "----------BEGIN", 15);
        size_t len = joint != NULL ? (size_t)(joint - line.ptr) + 5 : line.len;
        if (len == 0)
            continue;
        buf_append(&tidied, line.ptr, len);
        buf_append(&tidied, "\n", 1);
        if (joint != NULL) {
            buf_append(&tidied, line.ptr + len, line.len - len);
            buf_append(&tidied, "\n", 1);
        }
    }
    buf_append_zeros(&tidied, 1);
    wipe(text);
    *text = tidied;
}

static void wipe(struct buf *text)
{
    if (text->len > 0)
        explicit_bzero(text->ptr, text->len);
    buf_release(text);
}

static BIO *reader_of(const struct buf *text)
{
    BIO *reader = BIO_new_mem_buf(text->ptr, (int)text->len - 1);
    ASSERT(reader != NULL);
    return reader;
}

/* Parses all certificates of the file, in their order. */
static enum err parse_chain(const struct config *config, struct certificate *certificate,
                            struct buf *error)
{
    BIO *reader = reader_of(&certificate->chain_text);
    certificate->chain = sk_X509_new_null();
    ASSERT(certificate->chain != NULL);
    ERR_clear_error();
    for (X509 *next; (next = PEM_read_bio_X509(reader, NULL, no_passphrase, NULL)) != NULL;)
        ASSERT(sk_X509_push(certificate->chain, next) > 0);
    BIO_free(reader);
    unsigned long end = ERR_peek_last_error();
    bool whole = ERR_GET_LIB(end) == ERR_LIB_PEM && ERR_GET_REASON(end) == PEM_R_NO_START_LINE;
    if (sk_X509_num(certificate->chain) > 0 && whole)
        return ERR_OK;
    bool is_key = whole && strstr((char *)certificate->chain_text.ptr, "PRIVATE KEY-") != NULL;
    return refuse(error, "tls_cert_file", "a certificate in PEM format in '%.300s'%s",
                  config->network.tls_cert_file,
                  is_key ? ", got a key: that belongs in network.tls_key_file" : "");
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
    for (int i = 0; i < sk_X509_num(certificate->chain) && certificate->own == NULL; i++)
        if (X509_check_private_key(sk_X509_value(certificate->chain, i), certificate->key) == 1)
            certificate->own = sk_X509_delete(certificate->chain, i);
    if (certificate->own == NULL)
        return refuse(error, "tls_key_file",
                      "the key of the certificate in '%.200s', got another one in '%.200s'",
                      config->network.tls_cert_file, path);
    if (EVP_PKEY_get_security_bits(certificate->key) < SECURITY_BITS_MIN)
        return refuse(error, "tls_key_file",
                      "a stronger key (P-256, or RSA with 2048 bits), got a weak one in '%.300s'",
                      path);
    struct tm expires;
    if (ASN1_TIME_to_tm(X509_get0_notAfter(certificate->own), &expires) != 1)
        return refuse(error, "tls_cert_file", "a certificate with a date of expiry in '%.300s'",
                      config->network.tls_cert_file);
    struct tm begins;
    if (ASN1_TIME_to_tm(X509_get0_notBefore(certificate->own), &begins) == 1 &&
        begins.tm_year >= 70)
        certificate->begins_s = (uint64_t)timegm(&begins);
    time_t expires_s = timegm(&expires);
    certificate->expires_s = expires_s > 0 ? (uint64_t)expires_s : 0;
    return ERR_OK;
}

/* Puts each certificate's issuer after it, as TLS 1.2 demands. Unrelated ones stay at the end, in
 * their order. */
static void sort_chain(struct certificate *certificate)
{
    STACK_OF(X509) *chain = certificate->chain;
    X509 *last = certificate->own;
    for (int place = 0, count = sk_X509_num(chain); place < count; place++) {
        int at = place;
        while (at < count && X509_check_issued(sk_X509_value(chain, at), last) != X509_V_OK)
            at++;
        if (at == count)
            return;
        last = sk_X509_delete(chain, at);
        ASSERT(sk_X509_insert(chain, last, place) > 0);
    }
}

/* Step 4. The web console's TLS library reads these texts, and must come to the same result. */
static void print_anew(struct certificate *certificate)
{
    BIO *chain = BIO_new(BIO_s_mem()), *key = BIO_new(BIO_s_secmem());
    ASSERT(chain != NULL && key != NULL && PEM_write_bio_X509(chain, certificate->own) == 1);
    for (int i = 0; i < sk_X509_num(certificate->chain); i++)
        ASSERT(PEM_write_bio_X509(chain, sk_X509_value(certificate->chain, i)) == 1);
    take_text(chain, &certificate->chain_text);
    if (PEM_write_bio_PrivateKey(key, certificate->key, NULL, NULL, 0, NULL, NULL) == 1)
        take_text(key, &certificate->key_text);
    BIO_free(chain);
    BIO_free(key);
}

static void take_text(BIO *writer, struct buf *text)
{
    char *bytes;
    size_t len = (size_t)BIO_get_mem_data(writer, &bytes);
    wipe(text);
    buf_reserve(text, len + 1);
    buf_append(text, bytes, len);
    buf_append_zeros(text, 1);
}

/* OpenSSL would ask for a passphrase at the terminal without this callback. */
static int no_passphrase(char *, int, int, void *)
{
    return -1;
}

/* Step 5. The system's OpenSSL settings say what is too weak, such as a signature with SHA-1. */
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
