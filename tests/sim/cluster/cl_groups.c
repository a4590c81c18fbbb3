/* Defines the simulated consumer groups: the key that each one reads, and which of the model's
 * events that key contains. There is one group each for all events, a category, a tag, the model's
 * first stream, and that stream's partition.
 *
 * The model is the simulator's record of all streams and events. A key is a stream's name, or that
 * of a virtual stream, which begins with `$`. A category is all streams whose names begin with the
 * same word and a hyphen, and `$ce-` names it. The workload makes some stream names that begin with
 * "long-". */
#include "tests/sim/cluster/cl_groups.h"

#include "common/assert.h"
#include "common/stream_name.h"
#include "tests/sim/cluster/model_tags.h"

#define CATEGORY "long"
#define TAG      CL_TAG_HEAD "1"

void cl_group_print_key(const struct model *model, enum cl_group group, struct buf *out)
{
    const struct model_stream *first = &model->streams[0];
    if (group == CL_GROUP_OF_ALL)
        buf_printf(out, "$all");
    else if (group == CL_GROUP_OF_CATEGORY)
        buf_printf(out, "$ce-" CATEGORY);
    else if (group == CL_GROUP_OF_PARTITION)
        buf_printf(out, "$partition-%u", first->partition);
    else if (group == CL_GROUP_OF_TAG)
        buf_printf(out, "$tag-" TAG);
    else
        stream_name_print(out, &first->key, span_of(first->name, first->name_len));
}

enum cl_group cl_group_by_key(const struct model *model, struct span key)
{
    struct buf text = {0};
    enum cl_group group = CL_GROUP_OF_ALL;
    for (; group < CL_GROUPS; group++) {
        text.len = 0;
        cl_group_print_key(model, group, &text);
        if (span_equal(buf_span(&text), key))
            break;
    }
    buf_release(&text);
    ASSERT(group < CL_GROUPS);
    return group;
}

bool cl_group_shows(const struct model *model, enum cl_group group, const struct tx *tx, uint32_t i)
{
    const uint32_t stream = tx->events[i].stream;
    if (group == CL_GROUP_OF_TAG)
        return facts_have_tag(facts_of_sent(model, tx, i), span_str(TAG));
    if (group == CL_GROUP_OF_CATEGORY)
        return strncmp(model->streams[stream].name, CATEGORY "-", sizeof CATEGORY) == 0;
    if (group == CL_GROUP_OF_PARTITION)
        return model->streams[stream].partition == model->streams[0].partition;
    return group == CL_GROUP_OF_ALL || stream == 0;
}
