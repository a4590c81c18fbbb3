/* Fuzzes groups_apply, which replays the changes of consumer groups that a log entry holds. The
 * input follows a valid change that creates a group, and may be refused. Whatever state it leaves
 * must survive a round trip: saved as changes and applied to an empty state, it must save to the
 * same bytes, and count as many consumers and pending (delivered but unacknowledged) events. */
#include "bucketd/core/groups/state.h"
#include "common/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len);

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct groups groups = {.bucket_count = 1, .partition_count = 4}, copy = groups;
    struct changes saved = {0}, again = {0};
    changes_add(&saved, &(struct change){.kind = CHANGE_CREATE, .key = span_str("$all")});
    buf_append(&saved.bytes, bytes, len);
    (void)!groups_apply(&groups, buf_span(&saved.bytes), 0);
    changes_clear(&saved);
    groups_save(&groups, &saved);
    bool fits = groups_apply(&copy, buf_span(&saved.bytes), 0);
    groups_save(&copy, &again);
    ASSERT(fits && span_equal(buf_span(&saved.bytes), buf_span(&again.bytes)));
    ASSERT(copy.pending == groups.pending && copy.consumers == groups.consumers);
    buf_release(&saved.bytes);
    buf_release(&again.bytes);
    groups_clear(&groups);
    groups_clear(&copy);
    return 0;
}
