/* Builds the request for the next chunk of a scan from its cursor. Streams, partitions and buckets
 * each have their own message, with mostly the same fields. This is a plain copy: the cursor's
 * owner advances `from`, and the router sets req_id. */
#include "netd/routing/scan_cursor.h"

#define RANGE_OF(cursor)                                                                           \
    .from = (cursor)->from, .to = (cursor)->to, .reverse = (cursor)->reverse,                      \
    .count = (cursor)->count, .bytes = (cursor)->bytes, .omit = (cursor)->omit,                    \
    .filter = (cursor)->filter

void scan_cursor_request(const struct scan_cursor *cursor, struct msg *ret_request)
{
    switch (cursor->kind) {
    case SCAN_OF_STREAM:
        ret_request->tag = TAG_scan_stream_req;
        ret_request->u.scan_stream_req = (struct msg_scan_stream_req){
            RANGE_OF(cursor),
            .partition = cursor->partition,
            .partition_key = cursor->partition_key,
            .stream = cursor->stream,
            .watermark = cursor->watermark,
            .need = cursor->need,
        };
        break;
    case SCAN_OF_PARTITION:
        ret_request->tag = TAG_scan_partition_req;
        ret_request->u.scan_partition_req = (struct msg_scan_partition_req){
            RANGE_OF(cursor),
            .partition = cursor->partition,
            .by_position = cursor->by_position,
            .watermark = cursor->watermark,
            .need = cursor->need,
        };
        break;
    case SCAN_OF_BUCKET:
        ret_request->tag = TAG_scan_order_req;
        ret_request->u.scan_order_req =
            (struct msg_scan_order_req){RANGE_OF(cursor), .reach = cursor->need};
        break;
    }
}
