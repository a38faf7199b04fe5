internal import CLinux
internal import CTLS
internal import Glibc
package import Primitives

package enum PresharedTLSRole: Hashable, Sendable { case client, server }

/// Why a handshake with a pre-shared key failed.
package enum PresharedTLSError: Error, Hashable, Sendable {
    /// The two ends have no key in common: the client offered none, or one that the server does not know.
    case noSharedKey
    /// Both ends have the same secret, but derived their keys for different contexts (see `PresharedKey.init`).
    case keyContextMismatch
    /// The peer does not speak TLS 1.3. The text is OpenSSL's error message.
    case protocolMismatch(String)
    case connection(ConnectionError)
}

extension Connection {
    /// Upgrades to TLS 1.3 with a pre-shared key. Only a peer with the key can read what is written afterwards. A
    /// failure closes the connection.
    ///
    /// - Returns: The key's name (`PresharedTLSContext.keyNames`).
    @discardableResult
    package func startTLS(
        preshared context: PresharedTLSContext, as role: PresharedTLSRole, deadline: Instant
    ) async throws(PresharedTLSError) -> String {
        var tried: TLSStream?
        do throws(ConnectionError) {
            try await prepareForTLS(deadline: deadline)
            let stream = try TLSStream(preshared: context, as: role, descriptor: rawDescriptor)
            tried = stream
            try await performHandshake(stream, deadline: deadline) { () throws(ConnectionError) in stream.handshake() }
        } catch {
            throw PresharedTLSError(error, tried?.failureReason ?? 0, ended: tried?.socketBIOState.pointee.ended == 1)
        }
        guard let tried, tried.usedPresharedKey, let name = tried.presharedKeyName else {
            close()
            throw .noSharedKey
        }
        return name
    }

    /// Limits the unsent bytes that the kernel buffers (TCP_NOTSENT_LOWAT), so that urgent data does not queue behind
    /// them.
    package func limitUnsent(to bytes: Int) {
        setSocketOption(Int32(TCP_NOTSENT_LOWAT), level: Int32(IPPROTO_TCP), to: Int32(bytes))
    }

    /// Makes the connection fail (`reset` with ETIMEDOUT) if the peer acknowledges nothing for this long, even while it
    /// is idle.
    package func failIfUnacknowledged(after silence: Duration) {
        setSocketOption(Int32(TCP_USER_TIMEOUT), level: Int32(IPPROTO_TCP), to: Int32(clamping: silence.milliseconds))
        let seconds = Int32(clamping: max(1, silence.milliseconds / 4000))
        setSocketOption(SO_KEEPALIVE, level: SOL_SOCKET, to: 1)
        setSocketOption(Int32(TCP_KEEPIDLE), level: Int32(IPPROTO_TCP), to: seconds)
        setSocketOption(Int32(TCP_KEEPINTVL), level: Int32(IPPROTO_TCP), to: seconds)
        setSocketOption(Int32(TCP_KEEPCNT), level: Int32(IPPROTO_TCP), to: 3)
    }

    /// Whether the socket is connected to itself. Connecting to an unused local port can pick that same port as the
    /// source, which TCP treats as a simultaneous open (RFC 9293 §3.5). It means that nothing is listening there.
    package var isConnectedToItself: Bool { isOpen && localAddress == peer }

    func setSocketOption(_ option: Int32, level: Int32, to value: Int32) {
        guard isOpen, case .ip = peer else { return }
        var value = value
        setsockopt(rawDescriptor, level, option, &value, socklen_t(MemoryLayout<Int32>.size))
    }
}

extension PresharedTLSError {
    fileprivate init(_ error: ConnectionError, _ reason: Int32, ended: Bool) {
        guard case .tls(let text) = error, !ended else {
            // EOF during the handshake surfaces as a TLS error, so report it as a closed connection.
            self = ended ? .connection(.closed) : .connection(error)
            return
        }
        switch reason {
        // On the server: the key's name was unknown, so OpenSSL looked for a certificate and found none.
        case SSL_R_NO_SUITABLE_SIGNATURE_ALGORITHM, SSL_R_NO_SHARED_CIPHER, SSL_R_BAD_PSK,
            // On the client: the server sent an alert because it does not know the key, or it presented a certificate.
            SSL_R_SSLV3_ALERT_HANDSHAKE_FAILURE, SSL_R_TLSV1_ALERT_UNKNOWN_PSK_IDENTITY,
            SSL_R_CERTIFICATE_VERIFY_FAILED:
            self = .noSharedKey
        // The key's name was known but the key was wrong. The server gets the binder error, and the client one of the alerts.
        case SSL_R_BINDER_DOES_NOT_VERIFY, SSL_R_SSLV3_ALERT_ILLEGAL_PARAMETER, SSL_R_TLSV1_ALERT_DECRYPT_ERROR:
            self = .keyContextMismatch
        default: self = .protocolMismatch(text)
        }
    }
}
