/* Waits for a new TLS certificate for the console, by checking its files once a second. */
#pragma once

#include "common/log.h"
#include "netd/tls/certificate.h"

/* Blocks until the files have changed since *look, and hold a usable certificate with its key. An
 * unusable one is logged, and the wait goes on. `opener` is direct until the sandbox is entered. */
void renewal_wait(const struct config *config, struct opener *opener, const struct log *log,
                  struct certificate_look *look, struct certificate *ret_certificate);
