/* Signs a request to S3 with AWS Signature Version 4. The canonical request has the method, path,
 * query, sorted headers and the body's SHA-256. Its hash goes into the string to sign, whose HMAC
 * key is derived from the secret, the day, the region and the service. The headers are sent from
 * the same list that is signed, so the two can't differ. */
#include "archived/storage/sign.h"

#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <stdio.h>

#include "common/assert.h"
#include "common/hex.h"

#define ALGORITHM "AWS4-HMAC-SHA256"
#define DAY_LEN   8
#define MD5_BYTES 16U

struct hex {
    char text[(2 * SHA256_DIGEST_LENGTH) + 1];
};

static struct hex hex_of(const uint8_t bytes[static SHA256_DIGEST_LENGTH])
{
    struct hex hex;
    hex_format(span_of(bytes, SHA256_DIGEST_LENGTH), hex.text);
    return hex;
}

static struct hex hash_of(struct span text)
{
    uint8_t digest[SHA256_DIGEST_LENGTH];
    ASSERT(EVP_Digest(text.ptr, text.len, digest, NULL, EVP_sha256(), NULL) == 1);
    return hex_of(digest);
}

/* Returns the body's MD5 in base64. Not all servers check the SHA-256 of a body, but all check its
 * MD5. The result is empty where OpenSSL has no MD5, as under FIPS. */
static struct span md5_of(struct span body, uint8_t base64[static 2 * MD5_BYTES])
{
    uint8_t md5[MD5_BYTES];
    const bool has_md5 = EVP_Digest(body.ptr, body.len, md5, NULL, EVP_md5(), NULL) == 1;
    return span_of(base64, has_md5 ? (size_t)EVP_EncodeBlock(base64, md5, sizeof md5) : 0);
}

/* Computes a chain of HMACs, in which each result is the key for the next text. */
static struct hex sign_in_turn(const char *secret, const struct span texts[], size_t count)
{
    uint8_t key[sizeof "AWS4" + sizeof((struct credentials){0}.secret)];
    uint8_t next[SHA256_DIGEST_LENGTH];
    int len = snprintf((char *)key, sizeof key, "AWS4%s", secret);
    for (size_t i = 0; i < count; i++) {
        ASSERT(HMAC(EVP_sha256(), key, len, texts[i].ptr, texts[i].len, next, NULL) != NULL);
        memcpy(key, next, sizeof next);
        len = sizeof next;
    }
    explicit_bzero(key, sizeof key);
    return hex_of(next);
}

void sign_encode(struct buf *out, struct span text)
{
    static const char plain[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~";
    for (size_t i = 0; i < text.len; i++)
        buf_printf(out, memchr(plain, text.ptr[i], sizeof plain - 1) != NULL ? "%c" : "%%%02X",
                   text.ptr[i]);
}

void sign_request(const struct signed_request *request, const struct credentials *credentials,
                  struct buf *headers)
{
    char time[sizeof "20261230T043239Z"] = "";
    struct tm utc = {0};
    (void)gmtime_r(&request->time, &utc);
    (void)strftime(time, sizeof time, "%Y%m%dT%H%M%SZ", &utc);
    const struct hex body = hash_of(request->body);
    const bool is_put = strcmp(request->method, "PUT") == 0;
    uint8_t base64[2 * MD5_BYTES];
    /* Sorted by name. One without a value isn't sent. */
    const struct {
        const char *name;
        struct span value;
    } all[] = {
        {"content-md5", is_put ? md5_of(request->body, base64) : span_str("")},
        {"content-type", span_str(is_put ? "application/octet-stream" : "")},
        {"host", request->host},
        {"x-amz-content-sha256", span_str(body.text)},
        {"x-amz-date", span_str(time)},
        {"x-amz-security-token", span_str(credentials->token)},
        {"x-amz-server-side-encryption", is_put ? request->sse : span_str("")},
        {"x-amz-server-side-encryption-aws-kms-key-id",
         is_put ? request->sse_kms_key_id : span_str("")},
    };
    struct buf text = {0};
    struct buf list = {0};
    struct buf scope = {0};
    buf_printf(&text, "%s\n%s\n%s\n", request->method, request->path, request->query);
    for (size_t i = 0; i < sizeof all / sizeof *all; i++) {
        const int len = (int)all[i].value.len;
        const char *value = (const char *)all[i].value.ptr;
        if (len == 0)
            continue;
        buf_printf(&text, "%s:%.*s\n", all[i].name, len, value);
        buf_printf(headers, "%s: %.*s%c", all[i].name, len, value, '\0');
        buf_printf(&list, "%s%s", list.len > 0 ? ";" : "", all[i].name);
    }
    buf_printf(&text, "\n%.*s\n%s", (int)list.len, (char *)list.ptr, body.text);
    const struct hex canonical = hash_of(buf_span(&text));
    buf_printf(&scope, "%.*s/%s/s3/aws4_request", DAY_LEN, time, request->region);
    text.len = 0;
    buf_printf(&text, ALGORITHM "\n%s\n%.*s\n%s", time, (int)scope.len, (char *)scope.ptr,
               canonical.text);
    const struct span turns[] = {span_of(time, DAY_LEN), span_str(request->region), span_str("s3"),
                                 span_str("aws4_request"), buf_span(&text)};
    buf_printf(headers,
               "Authorization: " ALGORITHM
               " Credential=%s/%.*s, SignedHeaders=%.*s, Signature=%s%c",
               credentials->id, (int)scope.len, (char *)scope.ptr, (int)list.len, (char *)list.ptr,
               sign_in_turn(credentials->secret, turns, sizeof turns / sizeof *turns).text, '\0');
    buf_release(&text);
    buf_release(&list);
    buf_release(&scope);
}
