#pragma once
// OpenSSL for Swift: its macros as functions, and a socket BIO that tracks readiness for an edge-triggered event loop.
#include <errno.h>
#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/sha.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <sys/socket.h>

/// The socket state behind the BIO. OpenSSL reads ahead to fill its buffer, so a short read means that the socket is
/// empty. Clearing `readable` then saves the system call that would return EAGAIN.
struct baton_wire {
    int descriptor;
    int error;   // errno of the call that failed, or 0
    char readable;
    char writable;
    char hangup;  // the peer has shut down, so EOF may still follow a short read
    char ended;  // EOF has been read
    const unsigned char *ahead;  // bytes read from the socket before TLS started
    size_t ahead_count;
};

static int baton_wire_read(BIO *bio, char *bytes, int count) {
    struct baton_wire *wire = (struct baton_wire *)BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    if (wire->ahead_count > 0) {
        size_t taken = wire->ahead_count < (size_t)count ? wire->ahead_count : (size_t)count;
        memcpy(bytes, wire->ahead, taken);
        wire->ahead += taken;
        wire->ahead_count -= taken;
        return (int)taken;
    }
    while (wire->readable) {
        ssize_t received = recv(wire->descriptor, bytes, (size_t)count, 0);
        if (received > 0) {
            if (received < count && !wire->hangup) wire->readable = 0;
            return (int)received;
        }
        if (received == 0) {
            wire->ended = 1;
            return 0;
        }
        if (errno == EINTR) continue;
        if (errno != EAGAIN) {
            wire->error = errno;
            return -1;
        }
        wire->readable = 0;
    }
    BIO_set_retry_read(bio);
    return -1;
}

static int baton_wire_write(BIO *bio, const char *bytes, int count) {
    struct baton_wire *wire = (struct baton_wire *)BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    while (wire->writable) {
        ssize_t sent = send(wire->descriptor, bytes, (size_t)count, MSG_NOSIGNAL);
        if (sent >= 0) return (int)sent;
        if (errno == EINTR) continue;
        if (errno != EAGAIN) {
            wire->error = errno;
            return -1;
        }
        wire->writable = 0;
    }
    BIO_set_retry_write(bio);
    return -1;
}

static long baton_wire_control(BIO *bio, int command, long number, void *pointer) {
    (void)number;
    (void)pointer;
    switch (command) {
    case BIO_CTRL_FLUSH: return 1;
    case BIO_CTRL_EOF: return ((struct baton_wire *)BIO_get_data(bio))->ended;
    default: return 0;
    }
}

static inline BIO_METHOD *baton_wire_method(void) {
    BIO_METHOD *method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "socket of a loop");
    if (!method) return NULL;
    BIO_meth_set_read(method, baton_wire_read);
    BIO_meth_set_write(method, baton_wire_write);
    BIO_meth_set_ctrl(method, baton_wire_control);
    return method;
}

/// Makes `ssl` read and write through `wire`, which must outlive it. Returns 1 on success.
static inline int baton_wire_attach(SSL *ssl, BIO_METHOD *method, struct baton_wire *wire) {
    BIO *bio = BIO_new(method);
    if (!bio) return 0;
    BIO_set_data(bio, wire);
    BIO_set_init(bio, 1);
    SSL_set_bio(ssl, bio, bio);
    return 1;
}

static int baton_no_password(char *buffer, int size, int purpose, void *pointer) {
    (void)buffer, (void)size, (void)purpose, (void)pointer;
    return -1;
}

/// Applies the settings that all of Baton's TLS contexts share. Returns 0 on failure.
static inline int baton_context_prepare(SSL_CTX *context) {
    SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER
                                  | SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_options(context, SSL_OP_NO_COMPRESSION | SSL_OP_NO_RENEGOTIATION | SSL_OP_IGNORE_UNEXPECTED_EOF);
    SSL_CTX_set_read_ahead(context, 1);
    // Fail on an encrypted key, instead of prompting on the terminal.
    SSL_CTX_set_default_passwd_cb(context, baton_no_password);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    return SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION) == 1;
}

/// Applies the further settings for pre-shared keys; returns 0 on failure. Tickets are off, because they would act as
/// extra keys.
static inline int baton_context_prepare_preshared(SSL_CTX *context) {
    SSL_CTX_set_options(context, SSL_OP_NO_TICKET);
    // These connections are few and busy, so read several records per system call.
    SSL_CTX_set_default_read_buffer_len(context, 64 << 10);
    return SSL_CTX_set_num_tickets(context, 0) == 1
        && SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256") == 1
        && SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) == 1;
}

/// Accepts protocol versions from `minimum` up; 0 on failure. The server chooses the suite, so only a client that offers
/// nothing better gets an old one.
static inline int baton_context_accept_old_clients(SSL_CTX *context, int minimum) {
    SSL_CTX_set_options(context, SSL_OP_CIPHER_SERVER_PREFERENCE | SSL_OP_PRIORITIZE_CHACHA);
    if (minimum < TLS1_2_VERSION) {
        // These versions sign with MD5 and SHA-1, which needs security level 0. Client certificates keep the system's level.
        X509_VERIFY_PARAM_set_auth_level(SSL_CTX_get0_param(context), SSL_CTX_get_security_level(context));
        SSL_CTX_set_security_level(context, 0);
    }
    return SSL_CTX_set_min_proto_version(context, minimum) == 1;
}

static inline int baton_set_server_name(SSL *ssl, const char *name) {
    return SSL_set_tlsext_host_name(ssl, name) == 1;
}

static inline int baton_has_extended_master_secret(SSL *ssl) {
    return SSL_get_extms_support(ssl) == 1;
}

/// SHA-256 of a certificate's SubjectPublicKeyInfo, 32 bytes; 0 on failure.
static inline int baton_public_key_digest(X509 *certificate, unsigned char *digest) {
    unsigned char *bytes = NULL;
    int count = i2d_X509_PUBKEY(X509_get_X509_PUBKEY(certificate), &bytes);
    if (count <= 0) return 0;
    SHA256(bytes, (size_t)count, digest);
    OPENSSL_free(bytes);
    return 1;
}

/// Appends a name and a newline. Skips a name that does not fit, or has a byte that is invalid in host names, such as
/// NUL.
static inline void baton_add_name(const ASN1_STRING *name, char *names, int room, int *count) {
    const unsigned char *bytes = ASN1_STRING_get0_data(name);
    int length = ASN1_STRING_length(name);
    if (length <= 0 || length > room - *count - 1) return;
    for (int i = 0; i < length; i++) {
        if (bytes[i] <= 0x20 || bytes[i] >= 0x7f) return;
    }
    memcpy(names + *count, bytes, (size_t)length);
    *count += length;
    names[(*count)++] = '\n';
}

/// Writes a certificate's DNS names, each followed by a newline, or its common name if it has none (RFC 6125 §6.4.4).
/// Returns the number of bytes written.
static inline int baton_certificate_names(X509 *certificate, char *names, int room) {
    int count = 0;
    GENERAL_NAMES *all = (GENERAL_NAMES *)X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    for (int i = 0; i < sk_GENERAL_NAME_num(all); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(all, i);
        if (name->type == GEN_DNS) baton_add_name(name->d.dNSName, names, room, &count);
    }
    GENERAL_NAMES_free(all);
    if (count > 0) return count;
    X509_NAME *subject = X509_get_subject_name(certificate);
    int index = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
    if (index >= 0) {
        baton_add_name(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, index)), names, room, &count);
    }
    return count;
}

/// Installs `choose` as the SNI callback, which runs in time to select the certificate.
static inline void baton_on_server_name(SSL_CTX *context, int (*choose)(SSL *, int *, void *)) {
    SSL_CTX_set_tlsext_servername_callback(context, choose);
}

/// From now on `ssl` verifies its peer with these authorities instead of its context's.
static inline int baton_set_authorities(SSL *ssl, X509_STORE *store) { return SSL_set1_verify_cert_store(ssl, store) == 1; }

static inline void baton_free_names(STACK_OF(X509_NAME) *names) { sk_X509_NAME_pop_free(names, X509_NAME_free); }
