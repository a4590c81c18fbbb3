/* The core's environment, but with outboxes that tell the replica's `reached` (proto/messages.def)
 * ahead of whatever is packed into them. So a netd has raised its clock before it passes on an
 * answer, whichever part of the core has packed it. */
#pragma once

#include "bucketd/core/env.h"

struct outbox_env {
    struct env env;
    struct env *inner;
    const uint64_t *reached;
    /* What was told last. Answers to one link mostly follow one another. */
    uint32_t told_link;
    uint64_t told;
};

/* Both pointers must outlive it. */
void outbox_env_init(struct outbox_env *outbox, struct env *inner, const uint64_t *reached);
/* Tells a link now, also that it is 0. */
void outbox_tell(struct outbox_env *outbox, uint32_t link);
