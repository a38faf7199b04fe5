#pragma once
#include <curl/curl.h>

// libcurl's option functions are variadic, which Swift cannot call.

static inline CURLcode baton_curl_set_long(CURL *curl, CURLoption option, long value) {
    return curl_easy_setopt(curl, option, value);
}

/// libcurl copies the string. NULL restores the default.
static inline CURLcode baton_curl_set_string(CURL *curl, CURLoption option, const char *value) {
    return curl_easy_setopt(curl, option, value);
}

static inline CURLcode baton_curl_set_pointer(CURL *curl, CURLoption option, const void *value) {
    return curl_easy_setopt(curl, option, value);
}

static inline CURLcode baton_curl_set_writer(CURL *curl, curl_write_callback write) {
    return curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, write);
}

static inline CURLcode baton_curl_set_opener(CURL *curl, curl_opensocket_callback open) {
    return curl_easy_setopt(curl, CURLOPT_OPENSOCKETFUNCTION, open);
}

/// Makes a multi handle keep the parsed bundle of authorities for this long. libcurl does so only without a directory
/// of authorities, so `add_directory` must add that to each TLS context. It gets the path as its last argument.
static inline void baton_curl_cache_authorities(CURL *curl, long seconds, curl_ssl_ctx_callback add_directory) {
#if CURL_AT_LEAST_VERSION(7, 88, 0)
    char *directory = NULL;
    if (curl_easy_setopt(curl, CURLOPT_CA_CACHE_TIMEOUT, seconds) != CURLE_OK) return;
    if (curl_easy_getinfo(curl, CURLINFO_CAPATH, &directory) != CURLE_OK || !directory) return;
    if (curl_easy_setopt(curl, CURLOPT_SSL_CTX_FUNCTION, add_directory) != CURLE_OK) return;
    curl_easy_setopt(curl, CURLOPT_SSL_CTX_DATA, directory);
    curl_easy_setopt(curl, CURLOPT_CAPATH, (char *)NULL);
#endif
}

static inline CURLMcode baton_curl_keep_connections(CURLM *multi, long count) {
    return curl_multi_setopt(multi, CURLMOPT_MAXCONNECTS, count);
}

/// The response's Retry-After in seconds; 0 without one.
static inline long baton_curl_retry_after(CURL *curl) {
    curl_off_t seconds = 0;
    curl_easy_getinfo(curl, CURLINFO_RETRY_AFTER, &seconds);
    return (long)seconds;
}

static inline long baton_curl_get_long(CURL *curl, CURLINFO info) {
    long value = 0;
    curl_easy_getinfo(curl, info, &value);
    return value;
}
