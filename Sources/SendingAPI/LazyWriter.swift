internal import MailAPI
internal import Synchronization

/// Hands out a message in pieces. It composes it on first use, so that only a few of a batch are in memory at once.
final class LazyWriter: Sendable {
    private enum State {
        case unwritten(MailRequest)
        case writing(MessageWriter?)
        case composed(ArraySlice<UInt8>)
    }

    private let state: Mutex<State>

    init(_ mail: MailRequest) { state = Mutex(.unwritten(mail)) }

    init(composed bytes: [UInt8]) { state = Mutex(.composed(bytes[...])) }

    static func newBoundary() -> String { "=_\(UInt64.random(in: 1 ... .max))\(UInt64.random(in: 1 ... .max))" }

    /// The next piece; nil at the end.
    func next() -> [UInt8]? {
        state.withLock { state in
            switch state {
            case .unwritten(let mail):
                // `MailRequest.check` has already rejected whatever could fail here.
                let writer = try? MessageWriter(mail, boundary: LazyWriter.newBoundary())
                state = .writing(writer)
                return writer?.next()
            case .writing(let writer): return writer?.next()
            case .composed(let rest):
                state = .composed(rest.dropFirst(MessageWriter.piece))
                return rest.isEmpty ? nil : Array(rest.prefix(MessageWriter.piece))
            }
        }
    }
}
