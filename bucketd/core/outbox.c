/* Packs `reached` at the head of each frame, and where it has moved. All else is passed on. */
#include "bucketd/core/outbox.h"

static void tell(struct outbox_env *outbox, uint32_t link, struct buf *out);

static struct env *inner_of(struct env *env)
{
    return ((struct outbox_env *)env)->inner;
}

static uint64_t now_ns(struct env *env)
{
    return inner_of(env)->ops->now_ns(inner_of(env));
}

static uint64_t clock_ms(struct env *env)
{
    return inner_of(env)->ops->clock_ms(inner_of(env));
}

static void fill_random(struct env *env, void *to, size_t len)
{
    inner_of(env)->ops->random(inner_of(env), to, len);
}

static void submit(struct env *env, struct job *job)
{
    inner_of(env)->ops->submit(inner_of(env), job);
}

static struct buf *peer(struct env *env, uint32_t node)
{
    return inner_of(env)->ops->peer(inner_of(env), node);
}

static void fatal(struct env *env, enum err err, const char *what)
{
    inner_of(env)->ops->fatal(inner_of(env), err, what);
}

/* Frames to other nodes get lost, so each one tells it. While it is 0 the netd may be of a version
 * that doesn't know the message. */
static struct buf *find_outbox(struct env *env, uint32_t link)
{
    struct outbox_env *outbox = (struct outbox_env *)env;
    struct buf *out = outbox->inner->ops->outbox(outbox->inner, link);
    if (out != NULL && *outbox->reached != 0 &&
        (out->len == 0 || outbox->told != *outbox->reached || outbox->told_link != link))
        tell(outbox, link, out);
    return out;
}

void outbox_env_init(struct outbox_env *outbox, struct env *inner, const uint64_t *reached)
{
    static const struct env_ops ops = {
        .now_ns = now_ns,
        .clock_ms = clock_ms,
        .random = fill_random,
        .submit = submit,
        .outbox = find_outbox,
        .peer = peer,
        .fatal = fatal,
    };
    *outbox = (struct outbox_env){.env = {.ops = &ops, .disk = inner->disk, .log = inner->log},
                                  .inner = inner,
                                  .reached = reached};
}

void outbox_tell(struct outbox_env *outbox, uint32_t link)
{
    struct buf *out = outbox->inner->ops->outbox(outbox->inner, link);
    if (out != NULL)
        tell(outbox, link, out);
}

static void tell(struct outbox_env *outbox, uint32_t link, struct buf *out)
{
    outbox->told_link = link;
    outbox->told = *outbox->reached;
    msg_pack_reached(out, &(struct msg_reached){.position = outbox->told});
}
