/* Replies of a node, or of any Redis server, as a client reads them: RESP2 and RESP3. Pure. */
#pragma once

#include "common/bytes.h"
#include "common/err.h"

/* A reply is one item, or the head of an aggregate, behind which stand its parts: again replies. */
struct resp_item {
    char type;        /* as on the wire: + - : $ , # ( = ! or, of an aggregate, * % ~ > */
    uint64_t parts;   /* of an aggregate; a map has two for each pair */
    struct span text; /* of all others: a view into the input */
};
/* Every null is one of this type. */
#define RESP_ITEM_NULL '_'

/* Takes the next item off *input. ERR_AGAIN: it isn't there in full yet; ERR_PROTOCOL. */
enum err resp_item_next(struct span *input, struct resp_item *ret_item);
/* What digits say; 0 for any other text. */
uint64_t resp_text_number(struct span text);

/* Finds the end of a reply whose bytes come in pieces. A zeroed struct begins with a new one. */
struct resp_end {
    size_t at;        /* so far the input has been looked at */
    uint64_t missing; /* items that are still to come */
};
/* input: from the reply's begin on. ERR_OK: end->at is where the reply ends. */
enum err resp_end_find(struct resp_end *end, struct span input);
