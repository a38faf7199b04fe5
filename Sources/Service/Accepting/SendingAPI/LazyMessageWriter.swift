internal import MailAPI
internal import Primitives
internal import Synchronization

/// Produces a message in chunks. It is composed on first use, so that only a few messages of a batch are in memory at once.
final class LazyMessageWriter: Sendable {
    private enum State {
        case unwritten(MailRequest)
        case writing(MessageWriter?)
        case composed(RequestBody, position: Int)
    }

    private let state: Mutex<State>

    init(_ mail: MailRequest) { state = Mutex(.unwritten(mail)) }

    init(composed message: RequestBody) { state = Mutex(.composed(message, position: 0)) }

    static func newBoundary() -> String { "=_\(UInt64.random(in: 1 ... .max))\(UInt64.random(in: 1 ... .max))" }

    /// The next piece; nil at the end.
    func next() -> [UInt8]? {
        state.withLock { state in
            switch state {
            case .unwritten(let mail):
                // `MailRequest.check` has already rejected whatever could fail here.
                let writer = try? MessageWriter(mail, boundary: LazyMessageWriter.newBoundary())
                state = .writing(writer)
                return writer?.next()
            case .writing(let writer): return writer?.next()
            case .composed(let message, let position):
                let piece = message[position..<position + MessageWriter.minimumChunkSize]
                state = .composed(message, position: position + piece.count)
                return piece.isEmpty ? nil : piece
            }
        }
    }
}
