/* Answers that say why a request failed. */
#include "bucketd/core/events/requests.h"

#include <stdarg.h>
#include <stdio.h>

#include "common/assert.h"

/* Of the bucket's own scans; the pager has the same number for it. */
#define NO_LINK UINT32_MAX

bool request_defer_corrupt(struct env *env)
{
    return env->core.on_corrupt != NULL && env->core.on_corrupt(env->core.ctx);
}

void request_fail(struct env *env, uint32_t link, uint64_t req_id, enum err err, const char *format,
                  ...)
{
    if (err == ERR_READ && request_defer_corrupt(env))
        err = ERR_LOADING;
    struct buf *out = link != NO_LINK ? env_reply_to(env, link) : NULL;
    if (out == NULL)
        return;
    char text[512];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(text, sizeof text, format, args);
    va_end(args);
    ASSERT(len >= 0);
    msg_pack_fail_reply(out, &(struct msg_fail_reply){
                                 .req_id = req_id,
                                 .error = err,
                                 .text = span_of(text, min_u64((uint64_t)len, sizeof text - 1)),
                             });
}
