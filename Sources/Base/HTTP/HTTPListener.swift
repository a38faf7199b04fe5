// Swift assigns the SOCK_ constants to the first C module of the target that includes their header.
internal import CCurl
package import EventLoop
internal import Glibc

/// Why an HTTP server cannot start or be reconfigured.
package struct HTTPServerError: Error, Hashable, Sendable, CustomStringConvertible {
    package var text: String
    package var description: String { text }

    package init(text: String) { self.text = text }
}

/// A listening socket, created before libmicrohttpd takes it over so that errors such as a port in use can be explained.
package struct HTTPListener: Sendable {
    package let descriptor: Int32
    /// The bound port, which the system chooses if 0 was configured.
    package let port: UInt16
    /// The path of a Unix socket, which is removed when the server stops.
    let socketPath: String?

    /// The longest path of a Unix socket in bytes, without the terminating NUL.
    package static let maximumSocketPath = MemoryLayout.size(ofValue: sockaddr_un().sun_path) - 1

    /// A Unix socket that only its owner can open. An existing socket is replaced: the data directory's lock proves that it
    /// is stale.
    package static func unix(_ path: String) throws(HTTPServerError) -> HTTPListener {
        guard path.utf8.count <= maximumSocketPath else {
            throw HTTPServerError(
                text:
                    "\(path): the path of a Unix socket is limited to \(maximumSocketPath) bytes; use a shorter dataDirectory"
            )
        }
        let descriptor = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue) | closeOnExec, 0)
        guard descriptor >= 0 else { throw HTTPServerError(text: "\(path): \(systemError())") }
        unlink(path)
        // Set the mode before `bind` creates the file. Changing the umask instead would affect all threads.
        fchmod(descriptor, 0o600)
        guard SocketAddress.unix(path).bind(descriptor) == 0, chmod(path, 0o600) == 0, listen(descriptor, 64) == 0
        else {
            let error = systemError()
            close(descriptor)
            throw HTTPServerError(text: "\(path): \(error)")
        }
        return HTTPListener(descriptor: descriptor, port: 0, socketPath: path)
    }

    /// - Parameters:
    ///   - name: The configuration's key, for the error.
    ///   - predecessor: This process's listener on the same port, which the new one replaces. Both listen until the old one closes.
    package static func tcp(
        _ address: HostPort, name: String, after predecessor: HTTPListener? = nil
    ) throws(HTTPServerError) -> HTTPListener {
        var hints = addrinfo()
        hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var found: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(address.host, String(address.port), &hints, &found) == 0, let found else {
            throw HTTPServerError(text: "\(name): \(address) is not an IP address and port")
        }
        defer { freeaddrinfo(found) }
        let descriptor = socket(found.pointee.ai_family, Int32(SOCK_STREAM.rawValue) | closeOnExec, 0)
        guard descriptor >= 0 else { throw HTTPServerError(text: "\(name): \(address): \(systemError())") }
        var on: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &on, socklen_t(MemoryLayout<Int32>.size))
        // Linux lets both sockets bind the port if both set SO_REUSEPORT (socket(7)). The option is cleared afterwards, so that
        // other processes cannot bind the port.
        let sharing = predecessor.map { [$0.descriptor, descriptor] } ?? []
        for socket in sharing { sharePort(of: socket, true) }
        defer { for socket in sharing { sharePort(of: socket, false) } }
        guard bind(descriptor, found.pointee.ai_addr, found.pointee.ai_addrlen) == 0, listen(descriptor, 128) == 0
        else {
            let code = errno
            let error = systemError()
            close(descriptor)
            let hint =
                code == EADDRINUSE
                ? "; another program is using the port; find it with: ss -ltnp 'sport = :\(address.port)'" : ""
            throw HTTPServerError(text: "\(name): cannot listen on \(address): \(error)\(hint)")
        }
        let port = SocketAddress(of: descriptor)?.port ?? address.port
        return HTTPListener(descriptor: descriptor, port: port, socketPath: nil)
    }

    private static func sharePort(of descriptor: Int32, _ isShared: Bool) {
        var value: Int32 = isShared ? 1 : 0
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEPORT, &value, socklen_t(MemoryLayout<Int32>.size))
    }
}

private let closeOnExec = Int32(SOCK_CLOEXEC.rawValue)

private func systemError() -> String { String(cString: strerror(errno)) }
