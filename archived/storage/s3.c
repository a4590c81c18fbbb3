/* An S3 server as the storage, by libcurl: path-style requests, without redirects or a proxy. It
 * needs nothing conditional or multipart, in which servers differ. */
#include <curl/curl.h>
#include <stdlib.h>

#include "archived/storage/reply.h"
#include "archived/storage/sign.h"
#include "archived/storage/storage.h"
#include "common/archive_url.h"
#include "common/assert.h"
#include "common/clock.h"

#define CONNECT_S      10L
#define SILENCE_S      30L
#define XML_BYTES_MAX  (8U << 20)
#define XML_KEEP_BYTES (64U << 10)

#define SET(s3, option, value) ASSERT(curl_easy_setopt((s3)->curl, option, value) == CURLE_OK)

struct s3 {
    struct storage storage; /* first */
    CURL *curl;
    struct archive_url url;
    struct span host;
    struct buf xml;
    char reason[CURL_ERROR_SIZE];
};

struct exchange {
    const char *method;
    const char *key;   /* NULL: it is about the bucket */
    const char *query; /* sorted */
    struct span body;
    struct buf *to;
    uint64_t bytes_max;
    /* What came of it. */
    long status;
    uint64_t date_ms; /* the server's clock */
    bool has_no_key, is_cold;
};

struct paging {
    struct span folder; /* with the prefix */
    storage_each_fn *each;
    void *ctx;
    uint64_t date_ms;
    bool is_over;
};

static const struct storage_ops s3_ops;

static enum err run(struct s3 *s3, struct exchange *exchange);
static struct curl_slist *make_headers(struct s3 *s3, const struct exchange *exchange,
                                       const char *path);
static enum err judge(struct s3 *s3, struct exchange *exchange);

struct storage *s3_open(struct access *access)
{
    const struct config *config = access->config;
    struct s3 *s3 = calloc(1, sizeof *s3);
    ASSERT(s3 != NULL);
    s3->storage = (struct storage){.ops = &s3_ops, .access = access};
    s3->curl = curl_easy_init();
    ASSERT(s3->curl != NULL && archive_url_parse(config->archive.url, &s3->url) == NULL &&
           archive_endpoint_parse(config->archive.endpoint, &s3->host) == NULL);
    return &s3->storage;
}

static void close_s3(struct storage *storage)
{
    struct s3 *s3 = (struct s3 *)storage;
    curl_easy_cleanup(s3->curl);
    buf_release(&s3->xml);
    free(s3);
}

/* --- Operations --- */

static enum err put(struct storage *storage, const char *key, struct span bytes)
{
    return run((struct s3 *)storage,
               &(struct exchange){.method = "PUT", .key = key, .body = bytes});
}

static enum err get(struct storage *storage, const char *key, uint64_t bytes_max, struct buf *to)
{
    struct exchange exchange = {.method = "GET", .key = key, .to = to, .bytes_max = bytes_max};
    const enum err err = run((struct s3 *)storage, &exchange);
    return exchange.has_no_key ? ERR_NOTFOUND : exchange.is_cold ? ERR_COLD : err;
}

static enum err remove_object(struct storage *storage, const char *key)
{
    struct exchange exchange = {.method = "DELETE", .key = key};
    const enum err err = run((struct s3 *)storage, &exchange);
    return exchange.has_no_key ? ERR_OK : err;
}

static void print_key(const struct s3 *s3, const char *key, struct buf *out)
{
    buf_append_span(out, s3->url.prefix);
    buf_printf(out, "%s%s", s3->url.prefix.len > 0 ? "/" : "", key);
}

/* Both clocks are cut to seconds, so an age is told a second too low. */
static void on_item(void *ctx, const struct reply_item *item)
{
    struct paging *paging = ctx;
    char name[REPLY_TEXT_SIZE];
    size_t len = strlen(item->key);
    if (paging->is_over || len <= paging->folder.len ||
        memcmp(item->key, paging->folder.ptr, paging->folder.len) != 0)
        return;
    const bool is_folder = item->key[len - 1] == '/';
    len -= paging->folder.len + is_folder;
    memcpy(name, item->key + paging->folder.len, len);
    name[len] = '\0';
    const uint64_t stored_ms = item->modified_ms != 0 ? item->modified_ms + 1000 : UINT64_MAX;
    const struct storage_item found = {
        .name = name,
        .is_folder = is_folder,
        .bytes = item->bytes,
        .age_ms = paging->date_ms - min_u64(paging->date_ms, stored_ms),
        .is_cold = item->is_cold};
    paging->is_over = !paging->each(paging->ctx, &found);
}

/* token: of this page, and afterwards of the next. */
static enum err list_page(struct s3 *s3, struct paging *paging, char token[static REPLY_TEXT_SIZE])
{
    struct reply reply = {.on_item = on_item, .ctx = paging};
    struct buf query = {0};
    if (token[0] != '\0') {
        buf_printf(&query, "continuation-token=");
        sign_encode(&query, span_str(token));
        buf_printf(&query, "&");
    }
    buf_printf(&query, "delimiter=%%2F&list-type=2&prefix=");
    sign_encode(&query, paging->folder);
    buf_append_zeros(&query, 1);
    struct exchange exchange = {.method = "GET", .query = (char *)query.ptr};
    const enum err err = run(s3, &exchange);
    buf_release(&query);
    paging->date_ms = exchange.date_ms;
    if (err != ERR_OK)
        return err;
    const bool is_listing =
        reply_parse(buf_span(&s3->xml), &reply) && strcmp(reply.root, "ListBucketResult") == 0;
    const bool is_last = strcmp(reply.is_truncated, "true") != 0;
    if (!is_listing || (!is_last && (reply.token[0] == '\0' || strcmp(reply.token, token) == 0)))
        return storage_fail(&s3->storage, ERR_IO,
                            "%s doesn't answer as an S3 server does: check archive.endpoint",
                            s3->storage.access->config->archive.endpoint);
    paging->is_over |= is_last;
    memcpy(token, reply.token, REPLY_TEXT_SIZE);
    return ERR_OK;
}

static enum err list(struct storage *storage, const char *folder, storage_each_fn *each, void *ctx)
{
    struct s3 *s3 = (struct s3 *)storage;
    char token[REPLY_TEXT_SIZE] = "";
    struct buf prefix = {0};
    print_key(s3, folder, &prefix);
    struct paging paging = {.folder = buf_span(&prefix), .each = each, .ctx = ctx};
    enum err err = list_page(s3, &paging, token);
    while (err == ERR_OK && !paging.is_over) {
        access_count(storage->access, REQUEST_LIST, true); /* the caller counts the last page */
        err = list_page(s3, &paging, token);
    }
    buf_release(&prefix);
    buf_clear(&s3->xml, XML_KEEP_BYTES);
    return err;
}

/* Versions that were made before it was suspended stay, so any status counts. */
static enum err ask_versioning(struct storage *storage, enum archive_wait *ret_kept)
{
    struct s3 *s3 = (struct s3 *)storage;
    struct exchange exchange = {.method = "GET", .query = "versioning="};
    struct reply reply = {0};
    const enum err err = run(s3, &exchange);
    if (exchange.status == 501)
        *ret_kept = ARCHIVE_WAIT_NONE;
    else if (err == ERR_AGAIN)
        return err;
    else if (err != ERR_OK || !reply_parse(buf_span(&s3->xml), &reply))
        *ret_kept = ARCHIVE_WAIT_DENIED;
    else
        *ret_kept = reply.status[0] != '\0' ? ARCHIVE_WAIT_VERSIONING : ARCHIVE_WAIT_NONE;
    return ERR_OK;
}

static const struct storage_ops s3_ops = {put, get, remove_object, list, ask_versioning, close_s3};

/* --- One request --- */

/* An error's XML may be longer than the object. */
static size_t on_bytes(char *bytes, size_t size, size_t count, void *ctx)
{
    const struct exchange *exchange = ctx;
    if (exchange->to->len > max_u64(exchange->bytes_max, XML_BYTES_MAX))
        return 0;
    buf_append(exchange->to, bytes, size * count);
    return size * count;
}

static void set_options(struct s3 *s3, struct exchange *exchange)
{
    struct access *access = s3->storage.access;
    curl_easy_reset(s3->curl); /* its connection stays */
    SET(s3, CURLOPT_NOSIGNAL, 1L);
    SET(s3, CURLOPT_PROXY, "");
    SET(s3, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    SET(s3, CURLOPT_USERAGENT, "sierradb/" SIERRADB_VERSION);
    SET(s3, CURLOPT_CONNECTTIMEOUT, CONNECT_S);
    SET(s3, CURLOPT_LOW_SPEED_TIME, SILENCE_S);
    SET(s3, CURLOPT_LOW_SPEED_LIMIT, 1L);
    SET(s3, CURLOPT_ERRORBUFFER, s3->reason);
    SET(s3, CURLOPT_WRITEFUNCTION, on_bytes);
    SET(s3, CURLOPT_WRITEDATA, exchange);
    SET(s3, CURLOPT_CUSTOMREQUEST, exchange->method);
    if (strcmp(exchange->method, "PUT") == 0) {
        SET(s3, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)exchange->body.len);
        SET(s3, CURLOPT_POSTFIELDS, (const char *)exchange->body.ptr);
    }
    pthread_mutex_lock(&access->lock);
    if (access->certificates.len > 0) {
        struct curl_blob pem = {access->certificates.ptr, access->certificates.len, CURL_BLOB_COPY};
        SET(s3, CURLOPT_CAINFO_BLOB, &pem);
        SET(s3, CURLOPT_CAPATH, (char *)NULL);
    }
    pthread_mutex_unlock(&access->lock);
}

static enum err run(struct s3 *s3, struct exchange *exchange)
{
    const char *endpoint = s3->storage.access->config->archive.endpoint;
    const size_t origin_len = (size_t)((const char *)s3->host.ptr - endpoint) + s3->host.len;
    struct buf path = {0};
    struct buf url = {0};
    buf_printf(&path, "/%.*s%s", (int)s3->url.bucket.len, (const char *)s3->url.bucket.ptr,
               exchange->key != NULL ? "/" : "");
    if (exchange->key != NULL)
        print_key(s3, exchange->key, &path);
    buf_append_zeros(&path, 1);
    exchange->query = exchange->query != NULL ? exchange->query : "";
    exchange->to = exchange->to != NULL ? exchange->to : &s3->xml;
    exchange->to->len = 0;
    buf_printf(&url, "%.*s%s%s%s%c", (int)origin_len, endpoint, (char *)path.ptr,
               exchange->query[0] != '\0' ? "?" : "", exchange->query, '\0');
    struct curl_slist *headers = make_headers(s3, exchange, (char *)path.ptr);
    set_options(s3, exchange);
    SET(s3, CURLOPT_URL, (char *)url.ptr);
    SET(s3, CURLOPT_HTTPHEADER, headers);
    const CURLcode code = curl_easy_perform(s3->curl);
    curl_slist_free_all(headers);
    buf_release(&path);
    buf_release(&url);
    if (code == CURLE_OK || code == CURLE_WRITE_ERROR)
        return judge(s3, exchange);
    const bool is_distrusted =
        code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE;
    return storage_fail(&s3->storage, is_distrusted ? ERR_IO : ERR_AGAIN, "%s: %s%s", endpoint,
                        s3->reason[0] != '\0' ? s3->reason : curl_easy_strerror(code),
                        is_distrusted ? "; see archive.ca_file" : "");
}

/* Only those that describe the connection are unsigned. An empty one removes libcurl's own. */
static struct curl_slist *make_headers(struct s3 *s3, const struct exchange *exchange,
                                       const char *path)
{
    struct access *access = s3->storage.access;
    struct curl_slist *headers = NULL;
    struct buf lines = {0};
    pthread_mutex_lock(&access->lock);
    struct credentials credentials = access->credentials;
    pthread_mutex_unlock(&access->lock);
    sign_request(&(struct signed_request){.method = exchange->method,
                                          .host = s3->host,
                                          .path = path,
                                          .query = exchange->query,
                                          .body = exchange->body,
                                          .region = access->config->archive.region,
                                          .time = time(NULL)},
                 &credentials, &lines);
    explicit_bzero(&credentials, sizeof credentials);
    buf_printf(&lines, "Accept:%cExpect:%c", '\0', '\0');
    for (size_t at = 0; at < lines.len; at += strlen((char *)lines.ptr + at) + 1) {
        headers = curl_slist_append(headers, (char *)lines.ptr + at);
        ASSERT(headers != NULL);
    }
    buf_release(&lines);
    return headers;
}

static const char *advice_for(long status, const char *code)
{
    if (strcmp(code, "NoSuchBucket") == 0)
        return "; create the bucket first";
    if (strcmp(code, "InvalidObjectState") == 0)
        return "; it is in cold storage: thaw the archive's objects, and remove the rule that "
               "moves them there";
    if (strcmp(code, "RequestTimeTooSkewed") == 0)
        return "; correct this machine's clock";
    if ((status >= 300 && status < 400) || strcmp(code, "AuthorizationHeaderMalformed") == 0)
        return "; check archive.endpoint and archive.region";
    return status == 401 || status == 403 ? "; check the credentials and their permissions" : "";
}

static enum err judge(struct s3 *s3, struct exchange *exchange)
{
    struct curl_header *date = NULL;
    struct reply reply = {0};
    ASSERT(curl_easy_getinfo(s3->curl, CURLINFO_RESPONSE_CODE, &exchange->status) == CURLE_OK);
    const long status = exchange->status;
    const time_t date_s =
        curl_easy_header(s3->curl, "Date", 0, CURLH_HEADER, -1, &date) == CURLHE_OK
            ? curl_getdate(date->value, NULL)
            : -1;
    exchange->date_ms = date_s > 0 ? (uint64_t)date_s * 1000 : clock_wall_ms();
    if (status >= 200 && status < 300)
        return ERR_OK;
    (void)reply_parse(buf_span(exchange->to), &reply);
    exchange->has_no_key = status == 404 && strcmp(reply.code, "NoSuchKey") == 0;
    exchange->is_cold = strcmp(reply.code, "InvalidObjectState") == 0;
    const bool passes = status >= 500 || status == 429 || status == 408 ||
                        strcmp(reply.code, "RequestTimeout") == 0;
    return storage_fail(&s3->storage, passes ? ERR_AGAIN : ERR_IO, "%s %.100s: %ld %.60s%s%.140s%s",
                        exchange->key != NULL ? exchange->method : "LIST",
                        s3->storage.access->config->archive.url, status, reply.code,
                        reply.message[0] != '\0' ? ": " : "", reply.message,
                        advice_for(status, reply.code));
}
