/* A TLS client that prepares many key updates and sends them at once: key_updates PORT COUNT
 * PASSWORD. The updates carry no data, but each costs the server a new key. test_tls.py runs it
 * against its own node on loopback, to show that other clients aren't held up. With an empty
 * password the client doesn't log in.
 *
 * It buffers the updates and a PING, prints "ready", and waits for a newline on stdin. It then
 * sends them, and prints "answered" or "closed" for the PING, and the number of bytes sent. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <openssl/ssl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static void check(int good, const char *what)
{
    if (good)
        return;
    fprintf(stderr, "%s failed\n", what);
    exit(EXIT_FAILURE);
}

int main(int argc, char **argv)
{
    check(argc == 4, "arguments");
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_port = htons((uint16_t)strtoul(argv[1], NULL, 10)),
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    signal(SIGPIPE, SIG_IGN);
    check(connect(fd, (struct sockaddr *)&address, sizeof address) == 0, "connect");
    SSL *tls = SSL_new(SSL_CTX_new(TLS_client_method()));
    SSL_set_fd(tls, fd);
    check(SSL_connect(tls) == 1, "handshake");
    char text[256];
    if (argv[3][0] != '\0') {
        int len = snprintf(text, sizeof text, "AUTH %s\r\n", argv[3]);
        check(SSL_write(tls, text, len) == len, "login");
        check(SSL_read(tls, text, sizeof text) == 5 && memcmp(text, "+OK", 3) == 0, "login");
    }
    BIO *prepared = BIO_new(BIO_s_mem());
    SSL_set0_wbio(tls, prepared);
    for (long i = strtol(argv[2], NULL, 10); i > 0; i--)
        check(SSL_key_update(tls, SSL_KEY_UPDATE_NOT_REQUESTED) == 1 && SSL_do_handshake(tls) == 1,
              "key update");
    check(SSL_write(tls, "PING\r\n", 6) == 6, "command");
    char *bytes;
    long len = BIO_get_mem_data(prepared, &bytes), sent = 0;
    puts("ready");
    fflush(stdout);
    check(getchar() == '\n', "the word to begin");
    for (ssize_t n; sent < len && (n = write(fd, bytes + sent, (size_t)(len - sent))) > 0;)
        sent += n;
    int answered = SSL_read(tls, text, sizeof text) == 7 && memcmp(text, "+PONG", 5) == 0;
    printf("%s %ld\n", answered ? "answered" : "closed", sent);
    return EXIT_SUCCESS;
}
