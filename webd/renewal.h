/* The certificate of the console, and when there is a new one. */
#pragma once

#include "common/log.h"
#include "netd/tls/certificate.h"

/* Returns when the files have changed since *look and hold a certificate with its key. What can't
 * be served is logged, and waited out. opener: NULL before the sandbox is entered. */
void renewal_wait(const struct config *config, struct opener *opener, const struct log *log,
                  struct certificate_look *look, struct certificate *ret_certificate);
