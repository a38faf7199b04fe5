internal import Glibc

/// Blocking TCP I/O, for a command that has nothing else to do while it waits.
enum BlockingConnection {
    struct ConnectError: Error { var text: String }

    /// Connects to the first of the host's addresses that accepts. `timeout` applies to each attempt, and then to reads
    /// and writes.
    static func open(_ host: String, _ port: String, timeout: Duration) throws(ConnectError) -> Int32 {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var found: UnsafeMutablePointer<addrinfo>?
        let code = getaddrinfo(host, port, &hints, &found)
        guard code == 0 else { throw ConnectError(text: String(cString: gai_strerror(code))) }
        defer { freeaddrinfo(found) }
        var failure = "the host name has no address"
        var next = found
        while let address = next?.pointee {
            let descriptor = socket(address.ai_family, address.ai_socktype | Int32(SOCK_CLOEXEC.rawValue), 0)
            if descriptor >= 0 {
                setTimeout(timeout, on: descriptor)
                if connect(descriptor, address.ai_addr, address.ai_addrlen) == 0 { return descriptor }
            }
            // connect(2) fails with EINPROGRESS when SO_SNDTIMEO expires.
            failure = errno == EINPROGRESS ? "connection timed out" : String(cString: strerror(errno))
            if descriptor >= 0 { close(descriptor) }
            next = address.ai_next
        }
        throw ConnectError(text: failure)
    }

    static func setTimeout(_ timeout: Duration, on descriptor: Int32) {
        var limit = timeval(tv_sec: Int(timeout.components.seconds), tv_usec: 0)
        for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
            setsockopt(descriptor, SOL_SOCKET, option, &limit, socklen_t(MemoryLayout<timeval>.size))
        }
    }

    /// Writes all the bytes. Returns false if the connection fails or times out.
    static func send(_ bytes: [UInt8], on descriptor: Int32) -> Bool {
        var done = 0
        while done < bytes.count {
            let sent = bytes.withUnsafeBytes {
                Glibc.send(descriptor, $0.baseAddress?.advanced(by: done), $0.count - done, Int32(MSG_NOSIGNAL))
            }
            if sent < 0, errno == EINTR { continue }
            guard sent > 0 else { return false }
            done += sent
        }
        return true
    }
}
