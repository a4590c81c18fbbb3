/* Sends one blocking HTTP request at a time, with libcurl, to the storage or to a provider of
 * credentials. It follows no redirect, and takes no setting from the environment. */
#pragma once

#include <curl/curl.h>

#include "archived/storage/storage.h"

/* A client, which keeps its connection between requests. */
struct http {
    CURL *curl;
    struct storage *storage; /* has the settings, and gets the errors */
    char reason[CURL_ERROR_SIZE];
};

struct http_request {
    const char *method, *url;
    struct span peer;    /* the server's name in errors */
    struct span headers; /* each ends with a NUL */
    struct span body;    /* sent only with a PUT or a POST */
    bool is_direct;      /* The request bypasses archive.proxy. */
    uint64_t timeout_ms; /* the time limit, which grows by as much for each MiB transferred */
    const char *if_late; /* the advice in a timeout's error; NULL: "see archive.timeout_ms" */
    struct buf *to;      /* is replaced by the reply's body */
    uint64_t bytes_max;  /* a longer body is cut somewhere beyond this */
};

struct http_reply {
    long status;
    uint64_t date_ms; /* Unix time from the Date header, or else from the local clock */
};

/* How long a server may take for what needs no work, such as accepting a connection. */
uint64_t http_prompt_ms(uint64_t timeout_ms);
/* How long a request may go without a byte, although its transfer has extended its deadline. */
uint64_t http_silence_ms(uint64_t timeout_ms);

void http_init(struct http *http, struct storage *storage);
void http_release(struct http *http);
/* A reply of any status is ERR_OK. The errors are those of storage.h. */
enum err http_send(struct http *http, const struct http_request *request,
                   struct http_reply *ret_reply);
/* Returns a header of the last reply, valid until the next request, or "" if it has none. */
const char *http_header(const struct http *http, const char *name);

static inline bool http_is_success(long status)
{
    return status >= 200 && status < 300;
}
