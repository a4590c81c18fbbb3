/* Fetches a role's temporary credentials, by one of the three protocols of AWS:
 *
 *   web identity  An unsigned POST to STS trades an OIDC token for the credentials.
 *   container     A GET asks the agent of ECS or of EKS Pod Identity.
 *   instance      A PUT opens a session of IMDSv2. Two GETs fetch the role and its credentials.
 *
 * Only STS is reached through a configured HTTP proxy, because the others know their caller by its
 * address. Error texts never contain a token or the secret part of a URL. */
#include "archived/storage/provider.h"

#include "archived/storage/http.h"
#include "archived/storage/reply.h"
#include "archived/storage/sign.h"

#define PATH_SECRET_LEN 16U /* A shorter end of a path is no secret, as in /v1/credentials. */
#define REPLY_BYTES_MAX (1U << 20)
#define SESSION_NAME    "sierradb"
#define INSTANCE_ROLES  "/latest/meta-data/iam/security-credentials/"

struct fetching {
    struct http http;
    struct role role;
    /* The parts of the next request. The path follows the role's URL, and each header ends with a
     * NUL. */
    struct buf path, headers, form;
    uint64_t timeout_ms;              /* the next request's time limit */
    const char *if_late, *if_missing; /* the advice after a timeout, and after a 404 */
    struct buf body;                  /* the body of the last reply */
    uint64_t date_ms;
};

static bool ask_web_identity(struct fetching *fetching);
static bool ask_container(struct fetching *fetching);
static bool ask_instance(struct fetching *fetching);
static bool ask(struct fetching *fetching, const char *method);
static bool refuse(struct fetching *fetching, long status, const char *what);

bool provider_fetch(struct storage *storage, struct credentials *credentials,
                    uint64_t *ret_lasts_ms)
{
    static bool (*const protocols[])(struct fetching *) = {
        [ARCHIVE_PROVIDER_WEB_IDENTITY] = ask_web_identity,
        [ARCHIVE_PROVIDER_CONTAINER] = ask_container,
        [ARCHIVE_PROVIDER_INSTANCE] = ask_instance};
    struct fetching fetching = {.timeout_ms = storage->access->config->archive.timeout_ms};
    struct buf error = {0};
    uint64_t end_ms = 0;
    http_init(&fetching.http, storage);
    bool is_done = access_read_role(storage->access, &fetching.role, &error);
    if (!is_done)
        (void)storage_fail(storage, ERR_IO, "%.*s", (int)error.len, (char *)error.ptr);
    is_done = is_done && protocols[fetching.role.provider](&fetching);
    if (is_done && !reply_parse_credentials(buf_span(&fetching.body), credentials, &end_ms))
        is_done = refuse(&fetching, 200, "has sent no usable credentials");
    /* The provider's clock has set the end, and this machine's may differ. */
    if (is_done)
        *ret_lasts_ms = end_ms - min_u64(end_ms, fetching.date_ms);
    http_release(&fetching.http);
    role_release(&fetching.role);
    secret_release(&fetching.headers);
    secret_release(&fetching.form);
    secret_release(&fetching.body);
    buf_release(&fetching.path);
    buf_release(&error);
    return is_done;
}

static bool ask_web_identity(struct fetching *fetching)
{
    const struct role *role = &fetching->role;
    struct buf *form = &fetching->form;
    buf_printf(form, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
    sign_encode(form, role->arn);
    buf_printf(form, "&RoleSessionName=");
    sign_encode(form, role->session_name.len > 0 ? role->session_name : span_str(SESSION_NAME));
    buf_printf(form, "&WebIdentityToken=");
    sign_encode(form, buf_span(&role->token));
    buf_printf(&fetching->headers, "Content-Type: application/x-www-form-urlencoded%c", '\0');
    return ask(fetching, "POST");
}

static bool ask_container(struct fetching *fetching)
{
    const struct buf *token = &fetching->role.token;
    if (token->len > 0)
        buf_printf(&fetching->headers, "Authorization: %.*s%c", (int)token->len, (char *)token->ptr,
                   '\0');
    fetching->if_late = "check that the container's agent works, or raise archive.timeout_ms";
    return ask(fetching, "GET");
}

/* IMDSv1, which has no session, is never tried. IMDS makes a session at once, but the reply never
 * reaches a container that lies beyond the instance's hop limit. */
static bool ask_instance(struct fetching *fetching)
{
    struct buf *url = &fetching->role.url;
    struct buf *token = &fetching->role.token;
    const uint64_t timeout_ms = fetching->timeout_ms;
    url->len -= url->ptr[url->len - 1] == '/';
    buf_printf(&fetching->path, "/latest/api/token");
    buf_printf(&fetching->headers, "x-aws-ec2-metadata-token-ttl-seconds: 60%cContent-Type:%c",
               '\0', '\0');
    fetching->timeout_ms = http_prompt_ms(timeout_ms);
    fetching->if_late = "in a container, raise the hop limit of the instance's metadata options to "
                        "2; otherwise check archive.credentials_url";
    if (!ask(fetching, "PUT"))
        return false;
    fetching->timeout_ms = timeout_ms;
    fetching->if_late = NULL;
    fetching->if_missing = "; attach an IAM role to the instance";
    if (!credentials_take_token(buf_span(&fetching->body), token))
        return refuse(fetching, 200, "has sent no session token");
    fetching->path.len = fetching->headers.len = 0;
    buf_printf(&fetching->path, INSTANCE_ROLES);
    buf_printf(&fetching->headers, "x-aws-ec2-metadata-token: %.*s%c", (int)token->len,
               (char *)token->ptr, '\0');
    if (!ask(fetching, "GET"))
        return false;
    const struct span name = reply_role_name(buf_span(&fetching->body));
    if (name.len == 0)
        return refuse(fetching, 200, "names no role");
    buf_append_span(&fetching->path, name);
    return ask(fetching, "GET");
}

/* Errors name only the URL's origin: with ECS, the path is what proves the caller. */
static bool ask(struct fetching *fetching, const char *method)
{
    const struct role *role = &fetching->role;
    struct http_reply reply = {0};
    struct buf url = {0};
    struct buf peer = {0};
    buf_append_span(&url, buf_span(&role->url));
    buf_append_span(&url, buf_span(&fetching->path));
    buf_append_zeros(&url, 1);
    buf_printf(&peer, "the credentials provider %.*s", (int)role->origin_len, (char *)url.ptr);
    const struct http_request request = {.method = method,
                                         .url = (char *)url.ptr,
                                         .peer = buf_span(&peer),
                                         .headers = buf_span(&fetching->headers),
                                         .body = buf_span(&fetching->form),
                                         .is_direct =
                                             role->provider != ARCHIVE_PROVIDER_WEB_IDENTITY,
                                         .timeout_ms = fetching->timeout_ms,
                                         .if_late = fetching->if_late,
                                         .to = &fetching->body,
                                         .bytes_max = REPLY_BYTES_MAX};
    const enum err err = http_send(&fetching->http, &request, &reply);
    buf_release(&url);
    buf_release(&peer);
    fetching->date_ms = reply.date_ms;
    return err == ERR_OK &&
           (http_is_success(reply.status) || refuse(fetching, reply.status, "refuses"));
}

/* Returns the last part of the URL's path if it is a secret, as with ECS. A reply may quote it. */
static struct span secret_of_path(const struct role *role)
{
    const struct span path =
        span_of(role->url.ptr + role->origin_len, role->url.len - role->origin_len);
    const uint8_t *slash = memrchr(path.ptr, '/', path.len);
    const size_t len = slash != NULL ? (size_t)(path.ptr + path.len - slash) - 1 : 0;
    return len >= PATH_SECRET_LEN ? span_of(slash + 1, len) : span_str("");
}

/* Records the provider's failure in the storage's error, with the secrets hidden. Returns false. */
static bool refuse(struct fetching *fetching, long status, const char *what)
{
    const struct role *role = &fetching->role;
    const char *advice = status == 404 && fetching->if_missing != NULL ? fetching->if_missing : "";
    struct reply reply = {0};
    if (http_is_success(status))
        reply_parse_error(buf_span(&fetching->body), buf_span(&role->token), &reply);
    else
        reply_parse_refusal(buf_span(&fetching->body), buf_span(&role->token), &reply);
    reply_hide(&reply, secret_of_path(role));
    (void)storage_fail(fetching->http.storage, ERR_IO,
                       "the credentials provider %.*s %s: %ld%s%.60s%s%.240s%s",
                       (int)min_u64(role->origin_len, 100), (char *)role->url.ptr, what, status,
                       reply.code[0] != '\0' ? " " : "", reply.code,
                       reply.message[0] != '\0' ? ": " : "", reply.message, advice);
    return false;
}
