internal import CLinux
internal import Glibc
internal import Primitives

/// Uses TCP statistics to tell a network that drops packets from a slow peer, whose kernel still acknowledges them. The connection
/// stays open in both cases.
extension Connection {
    /// Sends keepalive probes, so that `isPeerUnresponsive` also works while there is nothing to send.
    package func enableKeepalive() {
        setSocketOption(SO_KEEPALIVE, level: SOL_SOCKET, to: 1)
        setSocketOption(Int32(TCP_KEEPIDLE), level: Int32(IPPROTO_TCP), to: 3)
        setSocketOption(Int32(TCP_KEEPINTVL), level: Int32(IPPROTO_TCP), to: 5)
        // 127 is Linux's maximum. The probes outlast the 10 minutes that RFC 5321 §4.5.3.2.6 allows for the final dot's reply.
        setSocketOption(Int32(TCP_KEEPCNT), level: Int32(IPPROTO_TCP), to: 127)
    }

    /// Whether the peer has acknowledged nothing for this long, in spite of repeated retransmissions or probes.
    package func isPeerUnresponsive(for time: Duration) -> Bool {
        var info = tcp_info()
        var size = socklen_t(MemoryLayout<tcp_info>.size)
        // A socket without TCP statistics gives no evidence; the protocol's timeouts still apply.
        guard isOpen, getsockopt(rawDescriptor, Int32(IPPROTO_TCP), TCP_INFO, &info, &size) == 0 else { return false }
        return Int(info.tcpi_retransmits) + Int(info.tcpi_probes) >= 2
            && Int64(info.tcpi_last_ack_recv) >= time.milliseconds
    }
}
