/* Derives the event ids of an ECOMMIT from its REQUEST id, as request_ids.h describes. */
#include "proto/request_ids.h"

#include "common/limits.h"

#define DIGITS_MAX 10U

static struct span print_number(uint32_t number, char digits[static DIGITS_MAX]);

struct uuid request_ids_event(const struct request_stream *of, uint32_t number)
{
    char digits[DIGITS_MAX];
    return uuid_of_token(of->partition_key, of->stream, of->request_id,
                         print_number(number, digits), 0);
}

bool request_ids_older_event(const struct request_stream *of, uint32_t number, struct uuid *ret_id)
{
    char digits[DIGITS_MAX];
    char key[TOKEN_LEN_MAX];
    const struct span suffix = print_number(number, digits);
    const size_t len = of->request_id.len + 1 + suffix.len;
    if (len > sizeof key)
        return false;
    memcpy(key, of->request_id.ptr, of->request_id.len);
    key[of->request_id.len] = '-';
    memcpy(key + of->request_id.len + 1, suffix.ptr, suffix.len);
    *ret_id = uuid_of_token(of->partition_key, of->stream, span_str(""), span_of(key, len), 0);
    return true;
}

void request_ids_of_earlier(const struct request_stream *of, bool with_older,
                            struct request_ids *ret_ids)
{
    uint32_t count = 0;
    for (uint32_t number = 0; number < REQUEST_IDS_NUMBERS; number++) {
        ret_ids->ids[count++] = request_ids_event(of, number);
        if (with_older && request_ids_older_event(of, number, &ret_ids->ids[count]))
            count++;
    }
    ret_ids->count = count;
}

/* Prints the number by hand, because snprintf would take as long as the hash. */
static struct span print_number(uint32_t number, char digits[static DIGITS_MAX])
{
    size_t at = DIGITS_MAX;
    do {
        digits[--at] = (char)('0' + (number % 10));
        number /= 10;
    } while (number > 0);
    return span_of(digits + at, DIGITS_MAX - at);
}
