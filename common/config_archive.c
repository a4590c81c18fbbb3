/* Completes and checks the section `archive` of the configuration, except for its paths. The check
 * covers the server, the provider of credentials and the encryption, and returns the first key that
 * is wrong, with what was expected of it. It makes no request. */
#include <stdio.h>
#include <stdlib.h>

#include "common/archive_url.h"
#include "common/config_keys.h"

#define NAME_LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-"

static struct config_refusal check_server(const struct config *config);
static struct config_refusal check_provider(const struct config *config);
static struct config_refusal check_encryption(const struct config *config);

/* The variables of AWS's tools fill keys that nothing has set. They count only with a provider:
 * elsewhere they may be meant for another program. */
enum err config_take_aws_variables(struct config *config, struct buf *error)
{
    static const struct {
        const char *variable, *name;
    } rows[] = {{"AWS_REGION", "region"},
                {"AWS_DEFAULT_REGION", "region"},
                {"AWS_CA_BUNDLE", "ca_file"},
                {"SSL_CERT_FILE", "ca_file"}};
    if (config->archive.credentials_provider[0] == '\0')
        return ERR_OK;
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        const char *value = getenv(rows[i].variable);
        if (value == NULL || value[0] == '\0' ||
            config_origin_of(config, "archive", rows[i].name) != ORIGIN_DEFAULT)
            continue;
        char where[64];
        (void)snprintf(where, sizeof where, "environment variable %s", rows[i].variable);
        if (config_assign(config, config_key_find("archive", rows[i].name), value, ORIGIN_SET,
                          where, error) != ERR_OK)
            return ERR_CONFIG;
    }
    return ERR_OK;
}

struct config_refusal config_check_archive(const struct config *config)
{
    struct config_refusal refusal = check_server(config);
    if (refusal.expected == NULL)
        refusal = check_provider(config);
    return refusal.expected == NULL ? check_encryption(config) : refusal;
}

static struct config_refusal check_server(const struct config *config)
{
    const char *region = config->archive.region;
    const char *endpoint = config->archive.endpoint;
    struct archive_url url;
    struct archive_proxy proxy;
    struct span host;
    const char *expected = archive_url_parse(config->archive.url, &url);
    if (expected != NULL)
        return (struct config_refusal){"url", expected};
    if (url.bucket.len > 0 && endpoint[0] == '\0')
        expected = "the storage's address, such as https://HOST, got nothing: an s3:// URL names "
                   "only the bucket. Set it in the configuration, or as SIERRADB_ARCHIVE_ENDPOINT";
    else if (endpoint[0] != '\0')
        expected = archive_endpoint_parse(endpoint, &host);
    if (expected != NULL)
        return (struct config_refusal){"endpoint", expected};
    if (region[strspn(region, NAME_LETTERS)] != '\0')
        return (struct config_refusal){"region", "a name such as eu-central-1"};
    return (struct config_refusal){"proxy", archive_proxy_parse(config->archive.proxy, &proxy)};
}

/* A container's URL may come from a variable instead, which sierradb-archived checks. */
static struct config_refusal check_provider(const struct config *config)
{
    const char *name = config->archive.credentials_provider;
    const char *url = config->archive.credentials_url;
    const enum archive_provider provider = archive_provider_of(name);
    struct span origin;
    if (name[0] != '\0' && provider == ARCHIVE_PROVIDER_NONE)
        return (struct config_refusal){"credentials_provider",
                                       "web_identity, container or instance"};
    if (name[0] != '\0' && config->archive.credentials_file[0] != '\0')
        return (struct config_refusal){"credentials_file",
                                       "nothing where archive.credentials_provider is set"};
    if (url[0] != '\0')
        return (struct config_refusal){"credentials_url", archive_provider_url_parse(url, &origin)};
    if (name[0] != '\0' && provider != ARCHIVE_PROVIDER_CONTAINER)
        return (struct config_refusal){"credentials_url",
                                       "the provider's address, got nothing: none is built in"};
    return (struct config_refusal){0};
}

static struct config_refusal check_encryption(const struct config *config)
{
    const char *sse = config->archive.sse;
    const char *id = config->archive.sse_kms_key_id;
    const bool is_kms = strcmp(sse, "aws:kms") == 0 || strcmp(sse, "aws:kms:dsse") == 0;
    if (!is_kms && sse[0] != '\0' && strcmp(sse, "AES256") != 0)
        return (struct config_refusal){"sse", "AES256, aws:kms or aws:kms:dsse"};
    if (!is_kms && id[0] != '\0')
        return (struct config_refusal){"sse", "aws:kms where archive.sse_kms_key_id is set"};
    if (id[strspn(id, NAME_LETTERS ":/.")] != '\0')
        return (struct config_refusal){"sse_kms_key_id", "a key's id, alias or ARN"};
    /* Otherwise the nodes would replace each encrypted object by a plain one. */
    if (config->archive.old_keys_file[0] != '\0' && config->archive.key_file[0] == '\0')
        return (struct config_refusal){"key_file",
                                       "a file where archive.old_keys_file is set, got nothing"};
    return (struct config_refusal){0};
}
