/* A merge of membership records takes the record's nodes into the list so far, and replaces all
 * other facts with the record's. */
#include "archived/object/members.h"

#include "archived/object/object.h"
#include "proto/roster_records.h"

/* The envelope has this in place of a bucket's number. */
#define NO_BUCKET UINT32_MAX

bool members_merge(struct members *members, struct span record)
{
    struct rec_archive_members facts;
    if (rec_next_archive_members(&record, &facts) != ERR_OK)
        return false;
    roster_take_records(&members->roster, facts.nodes);
    facts.nodes = (struct span){0};
    members->facts = facts;
    return true;
}

void members_pack(const struct members *members, struct buf *out)
{
    struct rec_archive_members record = members->facts;
    struct buf nodes = {0};
    roster_pack(&members->roster, &nodes);
    record.nodes = buf_span(&nodes);
    if (nodes.len > 0)
        rec_pack_archive_members(out, &record);
    buf_release(&nodes);
}

void members_release(struct members *members)
{
    roster_release(&members->roster);
    *members = (struct members){0};
}

void members_seal(struct buf *object, const struct archive_key *key, const char *path,
                  struct span salt, struct span record)
{
    struct object_envelope envelope = {
        .magic = OBJECT_MAGIC, .version = OBJECT_VERSION, .bucket = NO_BUCKET};
    ASSERT(salt.len == sizeof envelope.salt);
    memcpy(envelope.salt, salt.ptr, salt.len);
    object->len = 0;
    buf_append(object, &envelope, sizeof envelope);
    buf_append_span(object, record);
    buf_append_zeros(object, OBJECT_TAG_BYTES);
    ASSERT(object_run_cipher(object, key, path, true));
}

const char *members_open(struct buf *object, const struct archive_key *key, const char *path,
                         struct span *ret_record)
{
    const size_t front = sizeof(struct object_envelope);
    if (object->len < front + OBJECT_TAG_BYTES || object->len > MEMBERS_BYTES_MAX)
        return "it has the wrong size";
    if (!object_run_cipher(object, key, path, false))
        return "it is corrupt, or has another object's name";
    *ret_record = span_of(object->ptr + front, object->len - front - OBJECT_TAG_BYTES);
    return NULL;
}
