/* Answers to browsers. */
#include "webd/answer.h"

#include <stdlib.h>
#include <string.h>

#include "common/assert.h"
#include "supervisor/operator/lossy_json.h"

enum MHD_Result answer(struct MHD_Connection *connection, unsigned status, const char *type,
                       struct MHD_Response *response)
{
    static const char *const headers[][2] = {
        {"Content-Security-Policy",
         "default-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'self'"},
        {"X-Content-Type-Options", "nosniff"},
        {"Referrer-Policy", "no-referrer"},
        {"Cross-Origin-Resource-Policy", "same-origin"},
        {"Cache-Control", "no-store"},
    };
    ASSERT(response != NULL);
    MHD_add_response_header(response, "Content-Type", type);
    for (unsigned i = 0; i < sizeof headers / sizeof *headers; i++)
        MHD_add_response_header(response, headers[i][0], headers[i][1]);
    enum MHD_Result queued = MHD_queue_response(connection, status, response);
    MHD_destroy_response(response);
    return queued;
}

enum MHD_Result answer_bytes(struct MHD_Connection *connection, unsigned status, const char *type,
                             void *content, size_t len, const char *cookie)
{
    struct MHD_Response *response =
        MHD_create_response_from_buffer(len, content, MHD_RESPMEM_MUST_FREE);
    ASSERT(response != NULL);
    if (cookie != NULL)
        MHD_add_response_header(response, "Set-Cookie", cookie);
    return answer(connection, status, type, response);
}

enum MHD_Result answer_page(struct MHD_Connection *connection, const char *type,
                            const void *content, size_t len)
{
    return answer(
        connection, MHD_HTTP_OK, type,
        MHD_create_response_from_buffer(len, (void *)(uintptr_t)content, MHD_RESPMEM_PERSISTENT));
}

enum MHD_Result answer_text(struct MHD_Connection *connection, unsigned status, struct span text)
{
    return answer(connection, status, "text/plain; charset=utf-8",
                  MHD_create_response_from_buffer(text.len, (void *)(uintptr_t)text.ptr,
                                                  MHD_RESPMEM_MUST_COPY));
}

enum MHD_Result answer_json(struct MHD_Connection *connection, unsigned status, json_t *json,
                            const char *cookie)
{
    char *text = json_dumps(json, JSON_COMPACT | JSON_ENCODE_ANY);
    ASSERT(text != NULL);
    json_decref(json);
    return answer_bytes(connection, status, "application/json", text, strlen(text), cookie);
}

enum MHD_Result answer_error(struct MHD_Connection *connection, unsigned status, const char *text)
{
    json_t *json = json_pack("{s:o}", "error", lossy_json(span_str(text)));
    return answer_json(connection, status, json, NULL);
}
