/* ESTATUS waits for the supervisor. Requests for the same report share one question, so clients
 * can't crowd the operator out, however many ask. */
#pragma once

#include "netd/services.h"

/* Takes the next question for the supervisor. Returns false if there is none. */
bool status_take_question(struct services *services, struct msg_inquiry_req *ret_question);
void status_on_reply(struct services *services, const struct msg_inquiry_reply *reply);
