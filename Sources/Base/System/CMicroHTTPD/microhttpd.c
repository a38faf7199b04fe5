// For POLLRDHUP.
#define _GNU_SOURCE
#include "CMicroHTTPD.h"

#include <gnutls/gnutls.h>
#include <netdb.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>

struct MHD_Daemon *baton_http_start(int listening, struct baton_http_limits limits, const char *certificate,
                                    const char *key, MHD_AccessHandlerCallback handler,
                                    MHD_RequestCompletedCallback completed,
                                    MHD_NotifyConnectionCallback connection_changed, void *context) {
    // With epoll, libmicrohttpd 0.9.75 spins while a TLS handshake waits for the client, because it leaves the
    // connection marked as readable. poll takes time for every open connection, so plain HTTP keeps epoll.
    unsigned int flags = certificate ? MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_TLS : MHD_USE_EPOLL_INTERNAL_THREAD;
    flags |= MHD_ALLOW_SUSPEND_RESUME;
    // The list ends at the first MHD_OPTION_END.
    struct MHD_OptionItem tls[] = {
        {MHD_OPTION_HTTPS_MEM_CERT, 0, (void *)certificate},
        {MHD_OPTION_HTTPS_MEM_KEY, 0, (void *)key},
        {MHD_OPTION_HTTPS_PRIORITIES, 0, "NORMAL:-VERS-TLS1.0:-VERS-TLS1.1"},
        {MHD_OPTION_END, 0, NULL},
    };
    struct MHD_OptionItem none[] = {{MHD_OPTION_END, 0, NULL}};
    return MHD_start_daemon(flags, 0, NULL, NULL, handler, context,
                            MHD_OPTION_LISTEN_SOCKET, listening, MHD_OPTION_CONNECTION_LIMIT, limits.connections,
                            MHD_OPTION_NOTIFY_CONNECTION, connection_changed, context,
                            MHD_OPTION_CONNECTION_TIMEOUT, limits.idle_seconds, MHD_OPTION_CONNECTION_MEMORY_LIMIT,
                            limits.connection_memory, MHD_OPTION_NOTIFY_COMPLETED, completed, context,
                            MHD_OPTION_ARRAY, certificate ? tls : none, MHD_OPTION_END);
}

void *baton_http_credentials_load(const char *certificate, const char *key, const char **reason) {
    gnutls_certificate_credentials_t credentials;
    int result = gnutls_certificate_allocate_credentials(&credentials);
    if (result >= 0) {
        gnutls_datum_t chain = {(unsigned char *)certificate, (unsigned int)strlen(certificate)};
        gnutls_datum_t secret = {(unsigned char *)key, (unsigned int)strlen(key)};
        result = gnutls_certificate_set_x509_key_mem(credentials, &chain, &secret, GNUTLS_X509_FMT_PEM);
        if (result >= 0) return credentials;
        gnutls_certificate_free_credentials(credentials);
    }
    *reason = gnutls_strerror(result);
    return NULL;
}

void baton_http_credentials_free(void *credentials) { gnutls_certificate_free_credentials(credentials); }

void baton_http_credentials_use(struct MHD_Connection *connection, void *credentials) {
    const union MHD_ConnectionInfo *info = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_GNUTLS_SESSION);
    if (info && info->tls_session) gnutls_credentials_set(info->tls_session, GNUTLS_CRD_CERTIFICATE, credentials);
}

int baton_http_client(struct MHD_Connection *connection, char *text, size_t size) {
    const union MHD_ConnectionInfo *info = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS);
    if (!info || !info->client_addr) return 0;
    socklen_t length = info->client_addr->sa_family == AF_INET6 ? sizeof(struct sockaddr_in6)
                     : info->client_addr->sa_family == AF_INET  ? sizeof(struct sockaddr_in)
                                                                : 0;
    if (!length) return 0;
    return getnameinfo(info->client_addr, length, text, (socklen_t)size, NULL, 0, NI_NUMERICHOST) == 0;
}

int baton_http_socket(struct MHD_Connection *connection) {
    const union MHD_ConnectionInfo *info = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD);
    return info ? info->connect_fd : -1;
}

int baton_http_is_gone(struct MHD_Connection *connection) {
    struct pollfd socket = {.fd = baton_http_socket(connection), .events = POLLRDHUP};
    return socket.fd >= 0 && poll(&socket, 1, 0) > 0;
}
