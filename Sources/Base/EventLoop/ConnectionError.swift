/// Why a connection could not be established or has ended. The descriptions are written for the log.
package enum ConnectionError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The deadline of the operation passed. The connection is still open.
    case timedOut
    /// The connection was closed locally, or by the peer while more data was expected.
    case closed
    /// The peer or the network broke the connection. The value is the `errno`.
    case reset(Int32)
    case refused
    case unreachable(Int32)
    /// The task was cancelled, which closes the connection.
    case cancelled
    /// The TLS handshake or a TLS record failed, with a description.
    case tls(String)
    /// More input is waiting than may be buffered (`Connection.inputLimit`).
    case inputLimitExceeded
    /// A local system call failed, for example for lack of descriptors or permission, or because the source address is invalid.
    case system(SystemError)

    package var description: String {
        switch self {
        case .timedOut: "timed out"
        case .closed: "connection closed"
        case .reset(let number): "connection lost (\(textOfError(number)))"
        case .refused: "connection refused"
        case .unreachable(let number): "unreachable (\(textOfError(number)))"
        case .cancelled: "cancelled"
        case .tls(let text): "TLS failed: \(text)"
        case .inputLimitExceeded: "input buffer limit exceeded"
        case .system(let error): error.description
        }
    }
}
