internal import CLinux
internal import Glibc
package import Primitives

extension Connection {
    package static func connect(
        to address: SocketAddress, from local: SocketAddress? = nil, on loop: Loop, deadline: Instant
    ) async throws(ConnectionError) -> Connection {
        let descriptor = try Descriptor.makeStreamSocket(family: address.family) { ConnectionError.system($0) }
        if let local {
            // Defer the choice of a local port until `connect`, so that many connections can share a local address.
            descriptor.setSocketOption(Int32(IP_BIND_ADDRESS_NO_PORT), level: Int32(IPPROTO_IP))
            guard local.withRaw({ Glibc.bind(descriptor.raw, $0, $1) }) == 0 else {
                throw .system(SystemError("connecting from \(local)"))
            }
        }
        let result = address.withRaw { Glibc.connect(descriptor.raw, $0, $1) == 0 ? 0 : errno }
        // EAGAIN is a failure: a Unix socket returns it when its backlog is full, and no event would follow.
        guard result == 0 || result == EINPROGRESS else { throw ConnectionError(connecting: result) }
        let connection = try Connection(adopting: descriptor, peer: address, on: loop)
        if result == EINPROGRESS {
            do throws(ConnectionError) {
                try await connection.waitUntilWritable(level: 0, deadline: deadline)
            } catch {
                connection.close()
                throw error
            }
            var failure: Int32 = 0
            var size = socklen_t(MemoryLayout<Int32>.size)
            getsockopt(connection.rawDescriptor, SOL_SOCKET, SO_ERROR, &failure, &size)
            if failure != 0 {
                connection.close()
                throw ConnectionError(connecting: failure)
            }
        }
        return connection
    }
}

extension ConnectionError {
    fileprivate init(connecting number: Int32) {
        switch number {
        case ECONNREFUSED, EAGAIN, ENOENT: self = .refused
        case ETIMEDOUT: self = .timedOut
        case EHOSTUNREACH, ENETUNREACH, EHOSTDOWN, ENETDOWN: self = .unreachable(number)
        case ECONNRESET, EPIPE: self = .reset(number)
        default: self = .system(SystemError("connect", number))
        }
    }
}
