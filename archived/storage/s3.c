/* Implements the archive's storage on an S3 server: it puts, gets, deletes and lists objects. So
 * that erasures can be proven, it also asks whether the S3 bucket keeps old versions, and lists
 * those. "Bucket" always means S3's here. An *exchange* is one request with its result.
 *
 * Only plain PUT, GET, DELETE and listings are used, and nothing conditional or multipart, in which
 * servers differ. Each request is signed, and repeated once if its credentials are refused and a
 * renewal brings others. A failure is ERR_AGAIN if it may pass, and otherwise ERR_IO with advice.
 * An object counts as missing only if the server says NoSuchKey or its folder's listing lacks it,
 * never for a bare 403 or 404. */
#include <stdio.h>
#include <stdlib.h>

#include "archived/storage/http.h"
#include "archived/storage/renewal.h"
#include "archived/storage/reply.h"
#include "archived/storage/sign.h"
#include "common/assert.h"
#include "common/clock.h"

#define XML_BYTES_MAX  (8U << 20)
#define XML_KEEP_BYTES (64U << 10)
#define SECOND_MS      1000U

struct s3 {
    struct storage storage; /* first, so that a storage can be cast to its s3 */
    struct http http;
    struct archive_url url;
    bool is_virtual_hosted;
    bool is_bucket_in_endpoint; /* the host's name begins with the bucket's */
    struct buf origin;          /* SCHEME://HOST, with the bucket in it if virtual-hosted */
    struct span host;           /* a view into the origin */
    struct buf xml;
};

struct exchange {
    const char *method;
    const char *key;   /* NULL for a request about the bucket */
    const char *query; /* sorted */
    struct span body;
    struct buf *to;
    uint64_t bytes_max;
    /* The remaining fields are the results. */
    struct http_reply reply;
    bool has_no_key, is_cold, lacks_credentials;
    bool is_denied; /* The server forbids this kind of request, or doesn't implement it. */
};

struct paging {
    struct span folder; /* includes the URL's prefix */
    storage_each_fn *each;
    void *ctx;
    uint64_t date_ms;
    bool is_over;
};

struct search {
    const char *name;
    bool is_found;
};

struct version_paging {
    struct span prefix;
    struct version_page *page;
    uint64_t date_ms;
    int64_t replied_ms;
};

static const struct storage_ops s3_ops;

static enum err run_on_object(struct s3 *s3, struct exchange *exchange);
static enum err run(struct s3 *s3, struct exchange *exchange);
static enum err send_signed(struct s3 *s3, struct exchange *exchange,
                            const struct credentials *credentials);
static enum err judge(struct s3 *s3, struct exchange *exchange, struct span token);
static enum err blame_endpoint(struct s3 *s3, const struct exchange *exchange, enum err err);

struct storage *s3_open(struct access *access)
{
    const struct config *config = access->config;
    const char *endpoint = config->archive.endpoint;
    struct s3 *s3 = calloc(1, sizeof *s3);
    struct span host;
    ASSERT(s3 != NULL);
    s3->storage = (struct storage){.ops = &s3_ops, .access = access};
    http_init(&s3->http, &s3->storage);
    ASSERT(archive_url_parse(config->archive.url, &s3->url) == NULL &&
           archive_endpoint_parse(endpoint, &host) == NULL);
    s3->is_virtual_hosted =
        config->archive.virtual_hosted && archive_bucket_fits_host(s3->url.bucket, host);
    s3->is_bucket_in_endpoint = host.len > s3->url.bucket.len &&
                                host.ptr[s3->url.bucket.len] == '.' &&
                                memcmp(host.ptr, s3->url.bucket.ptr, s3->url.bucket.len) == 0;
    const size_t scheme_len = (size_t)((const char *)host.ptr - endpoint);
    buf_append(&s3->origin, endpoint, scheme_len);
    if (s3->is_virtual_hosted)
        buf_printf(&s3->origin, "%.*s.", (int)s3->url.bucket.len, (const char *)s3->url.bucket.ptr);
    buf_append_span(&s3->origin, host);
    s3->host = span_of(s3->origin.ptr + scheme_len, s3->origin.len - scheme_len);
    return &s3->storage;
}

static void close_s3(struct storage *storage)
{
    struct s3 *s3 = (struct s3 *)storage;
    http_release(&s3->http);
    buf_release(&s3->origin);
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
    const enum err err = run_on_object((struct s3 *)storage, &exchange);
    return exchange.has_no_key ? ERR_NOTFOUND : exchange.is_cold ? ERR_COLD : err;
}

static enum err remove_object(struct storage *storage, const char *key)
{
    struct exchange exchange = {.method = "DELETE", .key = key};
    const enum err err = run_on_object((struct s3 *)storage, &exchange);
    return exchange.has_no_key ? ERR_OK : err;
}

static void print_key(const struct s3 *s3, const char *key, struct buf *out)
{
    buf_append_span(out, s3->url.prefix);
    buf_printf(out, "%s%s", s3->url.prefix.len > 0 ? "/" : "", key);
}

/* Returns an item's age by the server's clock. Both times are cut to seconds, so the result is up
 * to two seconds too low, and never too high. */
static uint64_t age_ms_of(const struct reply_item *item, uint64_t date_ms)
{
    return item->modified_ms != 0 ? date_ms - min_u64(date_ms, item->modified_ms + SECOND_MS) : 0;
}

/* Appends a parameter and an ampersand, unless the value is empty. */
static void add_parameter(struct buf *query, const char *name, struct span value)
{
    if (value.len == 0)
        return;
    buf_printf(query, "%s=", name);
    sign_encode(query, value);
    buf_printf(query, "&");
}

static enum err fail_as_no_s3(struct s3 *s3)
{
    return storage_fail(&s3->storage, ERR_IO,
                        "%s doesn't answer as an S3 server does: check archive.endpoint",
                        s3->storage.access->config->archive.endpoint);
}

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
    const struct storage_item found = {.name = name,
                                       .is_folder = is_folder,
                                       .bytes = item->bytes,
                                       .age_ms = age_ms_of(item, paging->date_ms),
                                       .is_cold = item->is_cold};
    paging->is_over = !paging->each(paging->ctx, &found);
}

/* Lists the page that `token` names, and replaces it by that of the next page. */
static enum err list_page(struct s3 *s3, struct paging *paging, char token[static REPLY_TOKEN_SIZE])
{
    struct reply reply = {.on_item = on_item, .ctx = paging};
    struct buf query = {0};
    add_parameter(&query, "continuation-token", span_str(token));
    buf_printf(&query, "delimiter=%%2F&list-type=2&prefix=");
    sign_encode(&query, paging->folder);
    buf_append_zeros(&query, 1);
    struct exchange exchange = {.method = "GET", .query = (char *)query.ptr};
    const enum err err = run(s3, &exchange);
    buf_release(&query);
    paging->date_ms = exchange.reply.date_ms;
    if (err != ERR_OK)
        return err;
    const bool is_listing =
        reply_parse(buf_span(&s3->xml), &reply) && strcmp(reply.root, "ListBucketResult") == 0;
    const bool is_last = strcmp(reply.is_truncated, "true") != 0;
    if (!is_listing || (!is_last && (reply.token[0] == '\0' || strcmp(reply.token, token) == 0)))
        return fail_as_no_s3(s3);
    paging->is_over |= is_last;
    memcpy(token, reply.token, REPLY_TOKEN_SIZE);
    return ERR_OK;
}

static enum err list(struct storage *storage, const char *folder, storage_each_fn *each, void *ctx)
{
    struct s3 *s3 = (struct s3 *)storage;
    char token[REPLY_TOKEN_SIZE] = "";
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

/* Asks whether the bucket keeps old versions. Those made before versioning was suspended stay, so
 * any status counts as yes. A server that doesn't implement the request (501), or takes it for a
 * plain listing, keeps none. */
static enum err ask_versioning(struct storage *storage, enum archive_wait *ret_kept)
{
    struct s3 *s3 = (struct s3 *)storage;
    struct exchange exchange = {.method = "GET", .query = "versioning="};
    struct reply reply = {0};
    const enum err err = run(s3, &exchange);
    if (exchange.reply.status == 501)
        *ret_kept = ARCHIVE_WAIT_NONE;
    else if (err == ERR_AGAIN)
        return err;
    else if (err != ERR_OK || !reply_parse(buf_span(&s3->xml), &reply) ||
             (strstr(reply.root, "Versioning") == NULL &&
              strcmp(reply.root, "ListBucketResult") != 0))
        *ret_kept = ARCHIVE_WAIT_DENIED;
    else
        *ret_kept = reply.status[0] != '\0' ? ARCHIVE_WAIT_VERSIONING : ARCHIVE_WAIT_NONE;
    return ERR_OK;
}

/* A deletion without a time counts as the oldest, which proves least. */
static void on_version(void *ctx, const struct reply_item *item)
{
    const struct version_paging *paging = ctx;
    const struct span prefix = paging->prefix;
    struct version version = {.made_ms =
                                  paging->replied_ms - (int64_t)age_ms_of(item, paging->date_ms),
                              .is_latest = item->is_latest,
                              .is_deletion = item->is_delete_marker};
    if (item->is_delete_marker && item->modified_ms == 0)
        version.made_ms = INT64_MIN / 2;
    if (strlen(item->key) > prefix.len &&
        strncmp(item->key, (const char *)prefix.ptr, prefix.len) == 0)
        version_page_add(paging->page, item->key + prefix.len, version);
}

/* Lists one page of versions. *marks has the key and version after which the page begins, and is
 * replaced by those for the next page. A server that doesn't know the request may take it for a
 * plain listing. */
static enum err list_version_page(struct s3 *s3, struct version_paging *paging, struct reply *marks)
{
    struct reply reply = {.on_item = on_version, .ctx = paging};
    struct buf query = {0};
    add_parameter(&query, "key-marker", span_str(marks->token));
    add_parameter(&query, "prefix", paging->prefix);
    add_parameter(&query, "version-id-marker", span_str(marks->version_id));
    buf_printf(&query, "versions=%c", '\0');
    struct exchange exchange = {.method = "GET", .query = (char *)query.ptr};
    const enum err err = run(s3, &exchange);
    buf_release(&query);
    paging->date_ms = exchange.reply.date_ms;
    paging->replied_ms = (int64_t)clock_monotonic_ms();
    const bool is_xml = err == ERR_OK && reply_parse(buf_span(&s3->xml), &reply);
    paging->page->is_refused =
        exchange.is_denied || (is_xml && strcmp(reply.root, "ListBucketResult") == 0);
    paging->page->is_last = strcmp(reply.is_truncated, "true") != 0;
    if (paging->page->is_refused || err != ERR_OK)
        return paging->page->is_refused ? ERR_OK : err;
    const bool advances =
        reply.token[0] != '\0' && (strcmp(reply.token, marks->token) != 0 ||
                                   strcmp(reply.version_id, marks->version_id) != 0);
    if (!is_xml || strstr(reply.root, "VersionsResult") == NULL ||
        (!paging->page->is_last && !advances))
        return fail_as_no_s3(s3);
    *marks = reply;
    return ERR_OK;
}

/* Lists the versions of the keys after `after`. One request is enough, unless its page breaks off
 * within the versions of its only key. */
static enum err list_versions(struct storage *storage, const char *after, struct version_page *page)
{
    struct s3 *s3 = (struct s3 *)storage;
    const int64_t begun_ms = (int64_t)clock_monotonic_ms();
    struct buf prefix = {0};
    struct reply marks = {0};
    print_key(s3, "", &prefix);
    if (after[0] != '\0')
        (void)snprintf(marks.token, sizeof marks.token, "%.*s%s", (int)prefix.len,
                       (char *)prefix.ptr, after);
    struct version_paging paging = {.prefix = buf_span(&prefix), .page = page};
    enum err err = list_version_page(s3, &paging, &marks);
    while (err == ERR_OK && !page->is_refused && !page->is_last && !version_page_cut(page)) {
        access_count(storage->access, REQUEST_LIST, true); /* the caller counts the last page */
        err = list_version_page(s3, &paging, &marks);
    }
    /* A version's time is uncertain by the two seconds of age_ms_of, and by the time that the
     * requests took. */
    page->error_ms = (2 * (int64_t)SECOND_MS) + paging.replied_ms - begun_ms;
    buf_release(&prefix);
    buf_clear(&s3->xml, XML_KEEP_BYTES);
    return err;
}

static const struct storage_ops s3_ops = {
    put, get, remove_object, list, ask_versioning, list_versions, close_s3};

/* --- One request --- */

static bool on_searched(void *ctx, const struct storage_item *item)
{
    struct search *search = ctx;
    search->is_found = !item->is_folder && strcmp(item->name, search->name) == 0;
    return !search->is_found;
}

/* Not every server says NoSuchKey for a missing object. One that lets us list only our prefix may
 * say AccessDenied, and a gateway may drop the code. The folder's listing then decides. */
static enum err run_on_object(struct s3 *s3, struct exchange *exchange)
{
    const enum err err = run(s3, exchange);
    const long status = exchange->reply.status;
    if (err != ERR_IO || exchange->has_no_key || exchange->is_cold ||
        (status != 403 && status != 404))
        return err;
    const struct storage refused = s3->storage;
    const char *slash = strrchr(exchange->key, '/');
    struct search search = {.name = slash != NULL ? slash + 1 : exchange->key};
    struct storage_key folder;
    (void)snprintf(folder.text, sizeof folder.text, "%.*s", (int)(search.name - exchange->key),
                   exchange->key);
    const enum err listed = list(&s3->storage, folder.text, on_searched, &search);
    access_count(s3->storage.access, REQUEST_LIST, listed == ERR_OK);
    if (listed == ERR_AGAIN)
        return listed;
    exchange->has_no_key = listed == ERR_OK && !search.is_found;
    memcpy(s3->storage.error, refused.error, sizeof refused.error);
    return err;
}

static enum err run(struct s3 *s3, struct exchange *exchange)
{
    struct credentials credentials;
    exchange->query = exchange->query != NULL ? exchange->query : "";
    exchange->to = exchange->to != NULL ? exchange->to : &s3->xml;
    enum err err = renewal_take(&s3->storage, &credentials);
    if (err == ERR_OK)
        err = send_signed(s3, exchange, &credentials);
    if (exchange->lacks_credentials && renewal_replace(&s3->storage, &credentials))
        err = send_signed(s3, exchange, &credentials);
    explicit_bzero(&credentials, sizeof credentials);
    return err;
}

static void print_path(const struct s3 *s3, const char *key, struct buf *out)
{
    if (!s3->is_virtual_hosted)
        buf_printf(out, "/%.*s", (int)s3->url.bucket.len, (const char *)s3->url.bucket.ptr);
    if (s3->is_virtual_hosted || key != NULL)
        buf_printf(out, "/");
    if (key != NULL)
        print_key(s3, key, out);
    buf_append_zeros(out, 1);
}

/* Only the headers that describe the connection are unsigned. An error's XML may be longer than
 * the object. */
static enum err send_signed(struct s3 *s3, struct exchange *exchange,
                            const struct credentials *credentials)
{
    const struct config *config = s3->storage.access->config;
    struct buf path = {0};
    struct buf url = {0};
    struct buf headers = {0};
    print_path(s3, exchange->key, &path);
    buf_append_span(&url, buf_span(&s3->origin));
    buf_printf(&url, "%s%s%s%c", (char *)path.ptr, exchange->query[0] != '\0' ? "?" : "",
               exchange->query, '\0');
    sign_request(
        &(struct signed_request){.method = exchange->method,
                                 .host = s3->host,
                                 .path = (char *)path.ptr,
                                 .query = exchange->query,
                                 .body = exchange->body,
                                 .region = config->archive.region,
                                 .sse = span_str(config->archive.sse),
                                 .sse_kms_key_id = span_str(config->archive.sse_kms_key_id),
                                 .time = time(NULL)},
        credentials, &headers);
    buf_printf(&headers, "Accept:%c", '\0');
    const struct http_request request = {.method = exchange->method,
                                         .url = (char *)url.ptr,
                                         .peer = buf_span(&s3->origin),
                                         .headers = buf_span(&headers),
                                         .body = exchange->body,
                                         .timeout_ms = config->archive.timeout_ms,
                                         .to = exchange->to,
                                         .bytes_max = max_u64(exchange->bytes_max, XML_BYTES_MAX)};
    enum err err = http_send(&s3->http, &request, &exchange->reply);
    buf_release(&path);
    buf_release(&url);
    secret_release(&headers);
    if (err == ERR_OK && !http_is_success(exchange->reply.status))
        err = judge(s3, exchange, span_str(credentials->token));
    return err != ERR_OK && exchange->key == NULL ? blame_endpoint(s3, exchange, err) : err;
}

/* --- Refusals --- */

/* Whether new credentials could cure this error, as opposed to more permissions. */
static bool is_about_credentials(const char *code)
{
    static const char *const codes[] = {
        "ExpiredToken",         "ExpiredTokenException", "InvalidToken",         "InvalidTokenId",
        "TokenRefreshRequired", "InvalidAccessKeyId",    "SignatureDoesNotMatch"};
    for (size_t i = 0; i < sizeof codes / sizeof *codes; i++) {
        if (strcmp(code, codes[i]) == 0)
            return true;
    }
    return false;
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
    if (status == 407)
        return "; check the login in archive.proxy";
    if (status == 401 || status == 403 || is_about_credentials(code))
        return "; check the credentials and their permissions";
    return "";
}

/* Classifies a reply that isn't a success, sets the exchange's results, and records the error's
 * text. `passes` means that the failure may be temporary. */
static enum err judge(struct s3 *s3, struct exchange *exchange, struct span token)
{
    const struct config *config = s3->storage.access->config;
    const long status = exchange->reply.status;
    const char *region = http_header(&s3->http, "x-amz-bucket-region");
    struct reply reply = {0};
    reply_parse_refusal(buf_span(exchange->to), token, &reply);
    exchange->has_no_key = status == 404 && strcmp(reply.code, "NoSuchKey") == 0;
    exchange->is_cold = strcmp(reply.code, "InvalidObjectState") == 0;
    exchange->lacks_credentials = is_about_credentials(reply.code);
    const bool passes = status >= 500 || status == 429 || status == 408 ||
                        exchange->lacks_credentials || strcmp(reply.code, "RequestTimeout") == 0 ||
                        strstr(reply.code, "Throttling") != NULL;
    exchange->is_denied =
        status == 501 || (!passes && (status == 400 || status == 403 || status == 405) &&
                          strcmp(reply.code, "RequestTimeTooSkewed") != 0);
    const char *gap = reply.code[0] != '\0'      ? " "
                      : reply.message[0] != '\0' ? ""
                                                 : " without a reason";
    const bool is_elsewhere = region[0] != '\0' && strcmp(region, config->archive.region) != 0;
    return storage_fail(&s3->storage, passes ? ERR_AGAIN : ERR_IO,
                        "%s %.100s: %ld%s%.60s%s%.140s%s%s%.30s",
                        exchange->key != NULL ? exchange->method : "LIST", config->archive.url,
                        status, gap, reply.code, reply.message[0] != '\0' ? ": " : "",
                        reply.message, advice_for(status, reply.code),
                        is_elsewhere ? "; the bucket is in " : "", is_elsewhere ? region : "");
}

/* A host that is named after the bucket takes the bucket in a listing's path for a key. With
 * archive.virtual_hosted the host has the name twice, and isn't found or has no certificate. */
static enum err blame_endpoint(struct s3 *s3, const struct exchange *exchange, enum err err)
{
    const bool is_unreached = s3->is_virtual_hosted && exchange->reply.status == 0;
    if (!exchange->has_no_key && !(s3->is_bucket_in_endpoint && (err == ERR_IO || is_unreached)))
        return err;
    const struct storage failed = s3->storage;
    return storage_fail(&s3->storage, err,
                        "%.280s; archive.endpoint seems to contain the bucket: name the bucket "
                        "only in archive.url",
                        failed.error);
}
