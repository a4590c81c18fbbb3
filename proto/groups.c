/* Packs and checks the parts of the messages about consumer groups. */
#include "proto/groups.h"

#include "common/limits.h"
#include "common/utf8.h"
#include "proto/filter.h"

int place_order(const void *a, const void *b)
{
    return place_compare(a, b);
}

void place_pack(struct buf *out, struct group_place place)
{
    rec_pack_group_place(
        out, &(struct rec_group_place){.partition = place.partition, .number = place.number});
}

bool place_next(struct span *list, struct group_place *ret_place)
{
    struct rec_group_place record;
    if (rec_next_group_place(list, &record) != ERR_OK || record.partition > PARTITION_COUNT_MAX)
        return false;
    *ret_place =
        (struct group_place){.partition = (uint32_t)record.partition, .number = record.number};
    return true;
}

bool group_config_read(struct span list, struct rec_group_config *ret_config)
{
    *ret_config = (struct rec_group_config){0};
    if (list.len == 0)
        return true;
    struct filter *filter = NULL;
    const bool is_valid = rec_next_group_config(&list, ret_config) == ERR_OK &&
                          filter_new(ret_config->filter, &filter) == ERR_OK &&
                          (filter == NULL || !filter->has_key);
    filter_free(filter);
    return is_valid && ret_config->lease_ms <= GROUP_WAIT_MS_MAX &&
           ret_config->deliveries_max <= GROUP_DELIVERIES_MAX &&
           ret_config->backoff_first_ms <= ret_config->backoff_max_ms &&
           ret_config->backoff_max_ms <= GROUP_WAIT_MS_MAX;
}

void group_print_word(struct buf *out, struct span text)
{
    bool is_text = text_is_utf8(text);
    for (size_t i = 0; i < text.len; i++) {
        uint8_t byte = text.ptr[i];
        if (byte <= ' ' || byte == 0x7f || (byte > 0x7f && !is_text) || byte == '%' ||
            byte == ',' || byte == '=')
            buf_printf(out, "%%%02X", byte);
        else
            buf_append(out, &byte, 1);
    }
}
