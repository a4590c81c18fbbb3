/* A line with `fields` becomes the event that XADD makes of the same fields. Pure. */
#pragma once

#include "supervisor/operator/event_line.h"

enum event_fields {
    FIELDS_OWN,     /* there is no event_name: it stays an EVENT_OF_FIELDS */
    FIELDS_NAMED,   /* they are an event's type, payload, metadata, timestamp and tags */
    FIELDS_REFUSED, /* there is an event_name, but XADD wouldn't take the others */
};

/* line: its payload is the array of its fields. *ret_event is written for FIELDS_NAMED: the line,
 * with each value that a field has in the place of its own. */
enum event_fields event_fields_read(const struct event_line *line, struct event_line *ret_event);
