/* Keeps a bucket's own records. A change extends the lineage, and replaces any other record. */
#include "bucketd/core/groups/records.h"

#include "proto/lineage.h"

void bucket_records_clear(struct bucket_records *records)
{
    buf_release(&records->lineage);
    buf_release(&records->plan);
    buf_release(&records->ages);
    records->divided_idx = records->copied = 0;
}

bool bucket_records_apply(struct bucket_records *records, const struct change *change)
{
    if (change->kind == CHANGE_DIVIDED)
        records->divided_idx = change->divided_idx;
    if (change->kind == CHANGE_COPIED)
        records->copied = change->copied;
    if (change->kind == CHANGE_PLAN) {
        records->plan.len = 0;
        buf_append_span(&records->plan, change->plan);
        records->plan_is_new = true;
    }
    if (change->kind == CHANGE_AGES) {
        records->ages.len = 0;
        buf_append_span(&records->ages, change->ages);
        records->ages_are_new = true;
    }
    return change->kind != CHANGE_LINEAGE || lineage_extend(&records->lineage, change->histories);
}

void bucket_records_save(const struct bucket_records *records, struct changes *out)
{
    if (records->lineage.len > 0)
        changes_add(out, &(struct change){.kind = CHANGE_LINEAGE,
                                          .histories = buf_span(&records->lineage)});
    if (records->divided_idx != 0)
        changes_add(out,
                    &(struct change){.kind = CHANGE_DIVIDED, .divided_idx = records->divided_idx});
    if (records->plan.len > 0)
        changes_add(out, &(struct change){.kind = CHANGE_PLAN, .plan = buf_span(&records->plan)});
    if (records->copied != 0)
        changes_add(out, &(struct change){.kind = CHANGE_COPIED, .copied = records->copied});
    if (records->ages.len > 0)
        changes_add(out, &(struct change){.kind = CHANGE_AGES, .ages = buf_span(&records->ages)});
}
