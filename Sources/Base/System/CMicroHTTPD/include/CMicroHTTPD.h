#pragma once
// Wrappers for libmicrohttpd, whose start function is variadic and so cannot be called from Swift.
#include <microhttpd.h>
#include <stddef.h>

struct baton_http_limits {
    unsigned int connections;
    unsigned int idle_seconds;
    size_t connection_memory;
};

/// Starts a daemon thread on a listening socket, which the daemon then owns. Returns NULL on failure. With a PEM
/// certificate and key it requires TLS 1.2 or later; the caller may free both texts afterwards.
struct MHD_Daemon *baton_http_start(int listening, struct baton_http_limits limits, const char *certificate,
                                    const char *key, MHD_AccessHandlerCallback handler,
                                    MHD_RequestCompletedCallback completed,
                                    MHD_NotifyConnectionCallback connection_changed, void *context);

/// Parses a PEM certificate chain and key. On failure it returns NULL, and `reason` is a static text.
void *baton_http_credentials_load(const char *certificate, const char *key, const char **reason);
void baton_http_credentials_free(void *credentials);

/// Replaces the daemon's certificate for one connection, before its handshake.
void baton_http_credentials_use(struct MHD_Connection *connection, void *credentials);

/// The connection's socket, which the daemon still owns; -1 if there is none.
int baton_http_socket(struct MHD_Connection *connection);

/// Whether the client has closed its side of the connection.
int baton_http_is_gone(struct MHD_Connection *connection);

/// Writes the client's address as text. Returns 0 if it has none, as on a Unix socket.
int baton_http_client(struct MHD_Connection *connection, char *text, size_t size);
