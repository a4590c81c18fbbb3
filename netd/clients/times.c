/* How long appends and reads take: from reading their last byte until all that is finished has
 * left. tests/bench/measuring counts what this costs. */
#include "netd/clients/replies.h"

/* Requests that were read together, and are answered. */
struct answered {
    uint64_t read_ns;
    uint32_t counts[CLASS_BARRIER + 1]; /* by class */
};

void replies_answered(struct request *request)
{
    struct buf *answered = &request->pool->answered;
    if (request->read_ns == 0)
        return;
    struct answered *last = NULL;
    if (answered->len > 0)
        last = (struct answered *)(answered->ptr + answered->len - sizeof *last);
    if (last == NULL || last->read_ns != request->read_ns) {
        last = (struct answered *)buf_extend(answered, sizeof *last);
        *last = (struct answered){.read_ns = request->read_ns};
    }
    last->counts[request->timed_as]++;
}

void replies_sent(struct request_pool *pool, uint64_t now_ns)
{
    const struct answered *answered = (const struct answered *)pool->answered.ptr;
    const void *end = pool->answered.ptr + pool->answered.len;
    for (; answered != end; answered++) {
        uint64_t ns = now_ns - answered->read_ns;
        if (answered->counts[CLASS_APPEND] > 0)
            histogram_add(&pool->append_times, ns, answered->counts[CLASS_APPEND]);
        if (answered->counts[CLASS_READ] > 0)
            histogram_add(&pool->read_times, ns, answered->counts[CLASS_READ]);
    }
    buf_clear(&pool->answered, 65536);
}
