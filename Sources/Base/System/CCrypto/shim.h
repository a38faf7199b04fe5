#pragma once
#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/kdf.h>
#include <openssl/params.h>
#include <openssl/rand.h>
#include <openssl/pem.h>
#include <openssl/sha.h>
#include <openssl/x509.h>

/// HKDF with SHA-256 (RFC 5869); returns 1 on success. It is in C because OpenSSL's parameter lists are unwieldy in
/// Swift.
static inline int baton_hkdf_sha256(const void *secret, size_t secret_size, const void *salt, size_t salt_size,
                                    const void *info, size_t info_size, unsigned char *out, size_t out_size) {
    EVP_KDF *kdf = EVP_KDF_fetch(NULL, "HKDF", NULL);
    EVP_KDF_CTX *context = kdf ? EVP_KDF_CTX_new(kdf) : NULL;
    EVP_KDF_free(kdf);
    if (!context) return 0;
    OSSL_PARAM parameters[] = {
        OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, (char *)"SHA256", 0),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_KEY, (void *)secret, secret_size),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_SALT, (void *)salt, salt_size),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_INFO, (void *)info, info_size),
        OSSL_PARAM_construct_end(),
    };
    int result = EVP_KDF_derive(context, out, out_size, parameters);
    EVP_KDF_CTX_free(context);
    return result == 1;
}

/// Generate a key pair, or return NULL on failure. They wrap `EVP_PKEY_Q_keygen`, which is variadic.
static inline EVP_PKEY *baton_rsa_keygen(unsigned bits) { return EVP_PKEY_Q_keygen(NULL, NULL, "RSA", (size_t)bits); }
static inline EVP_PKEY *baton_ed25519_keygen(void) { return EVP_PKEY_Q_keygen(NULL, NULL, "ED25519"); }

/// Computes SHA-256; returns 1 on success. Each thread fetches the algorithm once, because that costs more than a short
/// hash.
static inline int baton_sha256(const void *bytes, size_t count, unsigned char *digest) {
    static _Thread_local EVP_MD_CTX *context;
    if (!context) {
        EVP_MD *algorithm = EVP_MD_fetch(NULL, "SHA256", NULL);
        context = EVP_MD_CTX_new();
        if (!algorithm || !context || !EVP_DigestInit_ex2(context, algorithm, NULL)) return 0;
    } else if (!EVP_DigestInit_ex2(context, NULL, NULL)) {
        return 0;
    }
    return EVP_DigestUpdate(context, bytes, count) && EVP_DigestFinal_ex(context, digest, NULL);
}
