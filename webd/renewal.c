/* Waits for a usable certificate. A temporary error is retried. At the start of the process, while
 * its opener is direct, the supervisor's copy stands in for a bad one. */
#include "webd/renewal.h"

#include <unistd.h>

#define LOOK_S 1u

void renewal_wait(const struct config *config, struct opener *opener, const struct log *log,
                  struct certificate_look *look, struct certificate *ret_certificate)
{
    for (bool tries_again = opener->is_direct;; sleep(LOOK_S)) {
        if (!certificate_has_changed(config, look) && !tries_again)
            continue;
        struct buf error = {0};
        enum err err = certificate_read(config, opener, ret_certificate, &error);
        if (err == ERR_OK)
            return;
        if (err != ERR_AGAIN || !tries_again)
            log_error(log, "certificate.refused", "reason=\"%.*s\"", (int)error.len,
                      (const char *)error.ptr);
        tries_again = err == ERR_AGAIN;
        buf_release(&error);
        if (opener->is_direct && certificate_read_copy(config, opener, ret_certificate))
            return;
    }
}
