/* Turns a line of `sierradb append` that has `fields` into the event that XADD would make of the
 * same fields. The module is pure. */
#pragma once

#include "supervisor/operator/event_line.h"

enum event_fields {
    FIELDS_OWN,     /* no field is called event_name, so the line stays an EVENT_OF_FIELDS */
    FIELDS_NAMED,   /* the fields give an event's type, payload, metadata, timestamp and tags */
    FIELDS_REFUSED, /* there is an event_name, but XADD would refuse the fields */
};

/* The line's payload must be the RESP array of its fields. Only FIELDS_NAMED sets *ret_event: to a
 * copy of the line, in which the fields' values replace the line's own. */
enum event_fields event_fields_read(const struct event_line *line, struct event_line *ret_event);
