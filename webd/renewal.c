/* Looks at the files of the certificate, as netd does. */
#include "webd/renewal.h"

#include <unistd.h>

#define LOOK_S 1u

void renewal_wait(const struct config *config, const struct log *log, struct certificate_look *look,
                  struct certificate *ret_certificate)
{
    struct buf error = {0};
    while (!certificate_has_changed(config, look) ||
           certificate_read(config, ret_certificate, &error) != ERR_OK) {
        if (error.len > 0)
            log_error(log, "certificate.refused", "reason=\"%.*s\"", (int)error.len,
                      (const char *)error.ptr);
        buf_clear(&error, 0);
        sleep(LOOK_S);
    }
    buf_release(&error);
}
