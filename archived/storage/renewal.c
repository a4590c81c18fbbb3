/* Renews the S3 credentials by asking the role's provider, or by reading the file again.
 *
 * The thread that finds a renewal due makes it, so an idle store asks nobody. It holds
 * access->renewing meanwhile. The other threads go on with the old credentials while those last,
 * and otherwise wait for that one result. */
#include "archived/storage/renewal.h"

#include "archived/storage/provider.h"
#include "common/clock.h"

static void renew_if_due(struct storage *storage);
static void renew(struct storage *storage);

enum err renewal_take(struct storage *storage, struct credentials *ret_credentials)
{
    struct access *access = storage->access;
    enum err err = ERR_OK;
    renew_if_due(storage);
    pthread_mutex_lock(&access->lock);
    if (access->credentials.id[0] != '\0')
        *ret_credentials = access->credentials;
    else
        err = storage_fail(storage, ERR_AGAIN, "%s", access->renewal_error);
    pthread_mutex_unlock(&access->lock);
    return err;
}

/* If *credentials are still the shared ones, validity_on_refused marks them as expired. That makes
 * a renewal due, except during the pause after a failure, and makes all threads wait for it. */
bool renewal_replace(struct storage *storage, struct credentials *credentials)
{
    struct access *access = storage->access;
    pthread_mutex_lock(&access->lock);
    if (credentials_equal(credentials, &access->credentials))
        validity_on_refused(&access->validity);
    pthread_mutex_unlock(&access->lock);
    renew_if_due(storage);
    pthread_mutex_lock(&access->lock);
    const bool is_replaced = !credentials_equal(credentials, &access->credentials);
    if (is_replaced)
        *credentials = access->credentials;
    else if (access->validity.failed_ms != 0)
        (void)storage_fail(storage, ERR_AGAIN, "the storage refuses the credentials, and %s",
                           access->renewal_error);
    pthread_mutex_unlock(&access->lock);
    return is_replaced;
}

static struct validity validity_now(struct access *access)
{
    pthread_mutex_lock(&access->lock);
    const struct validity validity = access->validity;
    pthread_mutex_unlock(&access->lock);
    return validity;
}

static void renew_if_due(struct storage *storage)
{
    struct access *access = storage->access;
    struct validity validity = validity_now(access);
    const uint64_t now_ms = clock_monotonic_ms();
    if (!validity_is_due(&validity, now_ms))
        return;
    if (now_ms >= validity.end_ms)
        pthread_mutex_lock(&access->renewing);
    else if (pthread_mutex_trylock(&access->renewing) != 0)
        return;
    /* Judged at the earlier time, a renewal that ended meanwhile counts for this thread too. */
    validity = validity_now(access);
    if (validity_is_due(&validity, now_ms))
        renew(storage);
    pthread_mutex_unlock(&access->renewing);
}

/* Gets new credentials, or records why that has failed. A failure isn't yet an error of the
 * request, so storage->error stays as it is. Without a role, access_reload_credentials reads the
 * file or the AWS_* variables, and itself stores the result and its validity under the lock. */
static void renew(struct storage *storage)
{
    struct access *access = storage->access;
    struct storage asking = {.access = access};
    struct credentials credentials;
    struct buf error = {0};
    uint64_t lasts_ms = 0;
    const bool is_role = access->provider != ARCHIVE_PROVIDER_NONE;
    const bool is_renewed = is_role ? provider_fetch(&asking, &credentials, &lasts_ms)
                                    : access_reload_credentials(access, &error);
    if (!is_renewed && !is_role)
        (void)storage_fail(&asking, ERR_IO, "%.*s", (int)error.len, (char *)error.ptr);
    pthread_mutex_lock(&access->lock);
    if (!is_renewed) {
        access->validity.failed_ms = clock_monotonic_ms();
        memcpy(access->renewal_error, asking.error, sizeof access->renewal_error);
    } else if (is_role) {
        access->credentials = credentials;
        access->validity = validity_of_role(clock_monotonic_ms(), lasts_ms);
    }
    pthread_mutex_unlock(&access->lock);
    explicit_bzero(&credentials, sizeof credentials);
    buf_release(&error);
}
