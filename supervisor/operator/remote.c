/* Logs in with HELLO. The password comes from --password-file, REDISCLI_AUTH or the terminal: never
 * from the command line, which every user of the machine can read. The terminal is asked if there
 * is no password yet, and --user is given or the node replies NOAUTH. */
#include "supervisor/operator/remote.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <termios.h>
#include <unistd.h>

#include "common/assert.h"
#include "proto/client/commands.h"

#define PASSWORD_BYTES_MAX 4096

static bool set_password(struct config *config, const char *key, const char *value,
                         const char *source, struct buf *error);
static enum err say_hello(const struct options *options, const struct config *config,
                          struct resp_client *client, struct span *ret_hello, struct buf *why);
static bool ask_password(const struct options *options, struct config *config, struct buf *why);

bool remote_find_password(const struct options *options, struct config *config)
{
    struct buf error = {0};
    const char *file = options_get(options, "password-file");
    const char *given = getenv("REDISCLI_AUTH");
    config_init(config);
    bool done = true;
    if (file != NULL)
        done = set_password(config, "network.password_file", file, "--password-file", &error) &&
               config_read_secrets(config, &error) == ERR_OK;
    else if (given != NULL)
        done = set_password(config, "network.password", given, "REDISCLI_AUTH", &error);
    if (!done)
        fprintf(stderr, "sierradb: %.*s", (int)error.len, (char *)error.ptr);
    buf_release(&error);
    return done;
}

static bool set_password(struct config *config, const char *key, const char *value,
                         const char *source, struct buf *error)
{
    return config_set(config, key, value, source, error) == ERR_OK;
}

enum err remote_log_in(const struct options *options, struct config *config, unsigned step_ms_max,
                       struct resp_client *client, struct span *ret_hello, struct buf *why)
{
    const char *ca_file = options_get(options, "cacert");
    struct resp_server server = {.address = options_get(options, "connect"),
                                 .tls = ca_file != NULL || options_get(options, "tls") != NULL,
                                 .ca_file = ca_file};
    if (config->network.password[0] == '\0' && options_get(options, "user") != NULL &&
        !ask_password(options, config, why))
        return ERR_INVALID;
    for (;;) {
        enum err err = resp_client_reach(client, &server, step_ms_max, why);
        if (err != ERR_OK)
            return err;
        err = say_hello(options, config, client, ret_hello, why);
        if (err == ERR_OK && ret_hello->ptr[0] == '%')
            return ERR_OK;
        bool ask = err == ERR_OK && client_error_is(*ret_hello, "NOAUTH") &&
                   config->network.password[0] == '\0';
        if (err == ERR_OK && !ask) /* An error reply is -text\r\n. */
            buf_printf(why, "%.*s", (int)ret_hello->len - 3, (const char *)ret_hello->ptr + 1);
        resp_client_close(client);
        if (!ask)
            return err == ERR_OK ? ERR_INVALID : err;
        if (!ask_password(options, config, why))
            return ERR_INVALID;
    }
}

static enum err say_hello(const struct options *options, const struct config *config,
                          struct resp_client *client, struct span *ret_hello, struct buf *why)
{
    const char *user = options_get(options, "user");
    const char *password = config->network.password;
    if (user == NULL)
        user = "default";
    const bool answered = client_log_in(
        client, 3, (struct client_login){password[0] != '\0' ? user : NULL, password}, ret_hello);
    if (!answered)
        buf_printf(why, "it doesn't answer as a node does%s",
                   client->tls == NULL ? "; does it require --tls?" : "");
    return answered ? ERR_OK : ERR_DOWN;
}

/* Asks at the terminal itself, because standard input may be a file of events. */
static bool ask_password(const struct options *options, struct config *config, struct buf *why)
{
    const char *user = options_get(options, "user");
    char text[PASSWORD_BYTES_MAX];
    struct termios shown, hidden;
    int fd = open("/dev/tty", O_RDWR | O_CLOEXEC | O_NOCTTY);
    if (fd < 0 || tcgetattr(fd, &shown) != 0) {
        buf_printf(why, "it requires a password: name a file with --password-file");
        if (fd >= 0)
            close(fd);
        return false;
    }
    hidden = shown;
    hidden.c_lflag &= ~(tcflag_t)ECHO;
    /* Echo goes off before the prompt, because the answer may come at once. */
    tcsetattr(fd, TCSAFLUSH, &hidden);
    dprintf(fd, "Password of %s: ", user != NULL ? user : "default");
    ssize_t len = read(fd, text, sizeof text - 1);
    tcsetattr(fd, TCSAFLUSH, &shown);
    dprintf(fd, "\n");
    close(fd);
    text[len > 0 ? len : 0] = '\0';
    text[strcspn(text, "\r\n")] = '\0';
    bool given = text[0] != '\0';
    if (!given)
        buf_printf(why, "no password was given");
    else
        given = set_password(config, "network.password", text, "the terminal", why);
    explicit_bzero(text, sizeof text);
    return given;
}
