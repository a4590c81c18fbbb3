/* Sends HTTP requests. A failed certificate check is ERR_IO, and any other failure ERR_AGAIN.
 *
 * A request ends when it has been silent for a while, or has missed its deadline. The deadline
 * grows with the bytes that were transferred, so one setting suits objects of any size, and a
 * connection that crawls fails as early as one that hangs. Each limit grows with that setting,
 * archive.timeout_ms. The *prompt* limit is for making a connection. */
#include "archived/storage/http.h"

#include "common/archive_url.h"
#include "common/assert.h"
#include "common/clock.h"

#define PROMPT_MS_MIN  10000U
#define PROMPT_SHARE   6U
#define SILENCE_MS_MIN 30000U
#define MIB            (1U << 20)

#define SET(http, option, value) ASSERT(curl_easy_setopt((http)->curl, option, value) == CURLE_OK)

struct transfer {
    const struct http_request *request;
    uint64_t begun_ms;
};

static void set_options(struct http *http, struct transfer *transfer);
static void set_certificates(struct http *http);
static void set_proxy(struct http *http, const char *setting);
static struct curl_slist *list_headers(struct span lines);
static enum err fail(struct http *http, const struct http_request *request, CURLcode code,
                     bool has_proxy);

uint64_t http_prompt_ms(uint64_t timeout_ms)
{
    return min_u64(timeout_ms, max_u64(timeout_ms / PROMPT_SHARE, PROMPT_MS_MIN));
}

uint64_t http_silence_ms(uint64_t timeout_ms)
{
    return max_u64(timeout_ms, SILENCE_MS_MIN);
}

void http_init(struct http *http, struct storage *storage)
{
    *http = (struct http){.curl = curl_easy_init(), .storage = storage};
    ASSERT(http->curl != NULL);
}

void http_release(struct http *http)
{
    curl_easy_cleanup(http->curl);
}

enum err http_send(struct http *http, const struct http_request *request,
                   struct http_reply *ret_reply)
{
    const char *proxy = request->is_direct ? "" : http->storage->access->config->archive.proxy;
    struct transfer transfer = {.request = request, .begun_ms = clock_monotonic_ms()};
    struct curl_slist *headers = list_headers(request->headers);
    request->to->len = 0;
    curl_easy_reset(http->curl); /* keeps the connection */
    set_options(http, &transfer);
    set_certificates(http);
    set_proxy(http, proxy);
    SET(http, CURLOPT_HTTPHEADER, headers);
    const CURLcode code = curl_easy_perform(http->curl);
    curl_slist_free_all(headers);
    if (code != CURLE_OK && code != CURLE_WRITE_ERROR)
        return fail(http, request, code, proxy[0] != '\0');
    ASSERT(curl_easy_getinfo(http->curl, CURLINFO_RESPONSE_CODE, &ret_reply->status) == CURLE_OK);
    const time_t date_s = curl_getdate(http_header(http, "Date"), NULL);
    ret_reply->date_ms = date_s > 0 ? (uint64_t)date_s * 1000 : clock_wall_ms();
    return ERR_OK;
}

const char *http_header(const struct http *http, const char *name)
{
    struct curl_header *header = NULL;
    const CURLHcode code = curl_easy_header(http->curl, name, 0, CURLH_HEADER, -1, &header);
    return code == CURLHE_OK ? header->value : "";
}

/* Ends a body that has grown beyond bytes_max. http_send accepts the write error that this causes,
 * and the caller sees the excess length. */
static size_t on_bytes(char *bytes, size_t size, size_t count, void *ctx)
{
    const struct http_request *request = ((struct transfer *)ctx)->request;
    if (request->to->len > request->bytes_max)
        return 0;
    buf_append(request->to, bytes, size * count);
    return size * count;
}

/* Enforces the deadline: timeout_ms, and as much again for each MiB transferred. libcurl calls this
 * at least once a second. Any result but 0 ends the request. */
static int on_progress(void *ctx, curl_off_t to_receive, curl_off_t received, curl_off_t to_send,
                       curl_off_t sent)
{
    (void)to_receive, (void)to_send;
    const struct transfer *transfer = ctx;
    const uint64_t bytes = (uint64_t)(received + sent);
    const uint64_t allowed_ms = transfer->request->timeout_ms * (MIB + bytes) / MIB;
    return clock_monotonic_ms() - transfer->begun_ms > allowed_ms;
}

static void set_options(struct http *http, struct transfer *transfer)
{
    const struct http_request *request = transfer->request;
    SET(http, CURLOPT_URL, request->url);
    SET(http, CURLOPT_CUSTOMREQUEST, request->method);
    SET(http, CURLOPT_NOSIGNAL, 1L);
    SET(http, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    SET(http, CURLOPT_USERAGENT, "sierradb/" SIERRADB_VERSION);
    SET(http, CURLOPT_CONNECTTIMEOUT_MS, (long)http_prompt_ms(request->timeout_ms));
    SET(http, CURLOPT_LOW_SPEED_TIME, (long)((http_silence_ms(request->timeout_ms) + 999) / 1000));
    SET(http, CURLOPT_LOW_SPEED_LIMIT, 1L);
    SET(http, CURLOPT_NOPROGRESS, 0L);
    SET(http, CURLOPT_XFERINFOFUNCTION, on_progress);
    SET(http, CURLOPT_XFERINFODATA, transfer);
    SET(http, CURLOPT_ERRORBUFFER, http->reason);
    SET(http, CURLOPT_WRITEFUNCTION, on_bytes);
    SET(http, CURLOPT_WRITEDATA, transfer);
    if (strcmp(request->method, "PUT") == 0 || strcmp(request->method, "POST") == 0) {
        SET(http, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)request->body.len);
        SET(http, CURLOPT_POSTFIELDS, request->body.len > 0 ? (const char *)request->body.ptr : "");
    }
}

static void set_certificates(struct http *http)
{
    struct access *access = http->storage->access;
    pthread_mutex_lock(&access->lock);
    if (access->certificates.len > 0) {
        struct curl_blob pem = {access->certificates.ptr, access->certificates.len, CURL_BLOB_COPY};
        SET(http, CURLOPT_CAINFO_BLOB, &pem);
        SET(http, CURLOPT_CAPATH, (char *)NULL);
    }
    pthread_mutex_unlock(&access->lock);
}

/* libcurl quotes the proxy's address in its errors, so it gets the login separately. */
static void set_proxy(struct http *http, const char *setting)
{
    struct archive_proxy proxy;
    struct buf login = {0};
    ASSERT(archive_proxy_parse(setting, &proxy) == NULL);
    SET(http, CURLOPT_PROXY, proxy.address);
    SET(http, CURLOPT_NOPROXY, "");
    if (proxy.login.len == 0)
        return;
    buf_append_span(&login, proxy.login);
    buf_append_zeros(&login, 1);
    SET(http, CURLOPT_PROXYUSERPWD, (char *)login.ptr);
    secret_release(&login);
}

/* Turns NUL-terminated header lines into libcurl's list. The empty "Expect:" removes the one that
 * libcurl would add. */
static struct curl_slist *list_headers(struct span lines)
{
    struct curl_slist *headers = curl_slist_append(NULL, "Expect:");
    const char *text = (const char *)lines.ptr;
    for (size_t at = 0; at < lines.len && headers != NULL; at += strlen(text + at) + 1)
        headers = curl_slist_append(headers, text + at);
    ASSERT(headers != NULL);
    return headers;
}

static enum err fail(struct http *http, const struct http_request *request, CURLcode code,
                     bool has_proxy)
{
    const int len = (int)min_u64(request->peer.len, 150);
    const char *peer = (const char *)request->peer.ptr;
    const char *reason = http->reason[0] != '\0' ? http->reason : curl_easy_strerror(code);
    if (code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE)
        return storage_fail(http->storage, ERR_IO, "%.*s: %s; see archive.ca_file", len, peer,
                            reason);
    const bool is_late = code == CURLE_ABORTED_BY_CALLBACK || code == CURLE_OPERATION_TIMEDOUT;
    const char *advice = request->if_late != NULL ? request->if_late : "see archive.timeout_ms";
    if (code == CURLE_ABORTED_BY_CALLBACK)
        reason = "the request missed its deadline";
    return storage_fail(http->storage, ERR_AGAIN, "%.*s%s: %s%s%s", len, peer,
                        has_proxy ? " through archive.proxy" : "", reason, is_late ? "; " : "",
                        is_late ? advice : "");
}
