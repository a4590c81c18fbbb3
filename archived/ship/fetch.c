/* Reads one object back, and judges it. Its authentication tag covers all its bytes and its name,
 * so its entries needn't be unpacked. */
#include "archived/ship/fetch.h"

#include "archived/object/object.h"

struct scrub_config fetch_budget(const struct config *config)
{
    return (struct scrub_config){.interval_ms = config->archive.interval_ms,
                                 .pass_ms = config->archive.scrub_interval_ms,
                                 .bytes_per_s = config->archive.scrub_bytes_per_s,
                                 .bucket_count = config->bucket.count};
}

enum err fetch_object(struct storage *storage, uint64_t generation, uint32_t bucket,
                      const struct object_name *name, struct fetched *ret_fetched)
{
    const struct archive_key *key = archive_key_find(&storage->access->key, name->key_id);
    struct object_reader reader = {0};
    if (key == NULL) {
        *ret_fetched = (struct fetched){.damage = DAMAGE_OTHER_KEY};
        return ERR_OK;
    }
    enum err err = storage_get(storage, storage_object_key(generation, bucket, name).text,
                               object_bytes_max(name), &reader.bytes);
    if (err == ERR_OK) {
        const bool is_intact = object_open(&reader, key, bucket, name, false) == NULL;
        *ret_fetched = (struct fetched){is_intact ? DAMAGE_NONE : DAMAGE_CORRUPT, reader.bytes.len};
    } else if (err == ERR_NOTFOUND || err == ERR_COLD) {
        *ret_fetched = (struct fetched){.damage = err == ERR_COLD ? DAMAGE_COLD : DAMAGE_MISSING};
        err = ERR_OK;
    }
    object_reader_release(&reader);
    return err;
}
