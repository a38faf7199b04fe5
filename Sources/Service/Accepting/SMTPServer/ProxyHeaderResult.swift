internal import EventLoop
internal import Primitives
internal import SMTP

/// The result of reading the PROXY header of a connection from a balancer.
enum ProxyHeaderResult {
    case client(SocketAddress)
    /// The header names no client: a health check, or a client that the balancer cannot identify.
    case balancerItself
    /// The header is missing or malformed.
    case refused(Reply)
    /// The connection closed without sending anything, as a balancer's TCP check does.
    case closedWithoutData
}

extension Connection {
    func readProxyHeader(deadline: Instant) async -> ProxyHeaderResult {
        var found = ProxyHeader.ParseResult.incomplete
        do throws(ConnectionError) {
            while true {
                found = input.withUnreadBytes(ProxyHeader.parse)
                guard found == .incomplete else { break }
                guard try await readMore(deadline: deadline) else {
                    return input.isEmpty ? .closedWithoutData : .refused(.badProxyHeader(.absent))
                }
            }
        } catch {
            guard error == .timedOut else { return .closedWithoutData }
            return .refused(.badProxyHeader(.absent))
        }
        switch found {
        case .header(let header, let length):
            input.consume(length)
            return ProxyHeaderResult(header)
        case .malformed(let fault): return .refused(.badProxyHeader(fault))
        case .incomplete: return .closedWithoutData
        }
    }
}

extension ProxyHeaderResult {
    fileprivate init(_ header: ProxyHeader) {
        switch header {
        case .client(let address, let port): self = .client(.ip(address, port: port))
        case .unknown, .local: self = .balancerItself
        }
    }
}

extension ClientOverride {
    /// The client's address; nil until XCLIENT gives one. If the proxy reports the address as unavailable, the result is a
    /// placeholder that matches no trusted network.
    var client: SocketAddress? {
        switch address {
        case .absent: nil
        case .unavailable: .unix("unknown")
        case .given(let address): .ip(address, port: port.value ?? 0)
        }
    }

    /// The address to which the client connected, for the log.
    var destination: String? {
        destinationAddress.value.map { SocketAddress.ip($0, port: destinationPort.value ?? 0).description }
    }
}

extension Reply {
    /// The text helps an operator find out why a balancer's clients get no greeting.
    fileprivate static func badProxyHeader(_ fault: ProxyHeader.Fault) -> Reply {
        Reply(421, 4, 3, 5, "Expected a PROXY header from this address: \(fault.rawValue)")
    }
}
