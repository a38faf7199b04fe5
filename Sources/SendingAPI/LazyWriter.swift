internal import MailAPI
internal import Synchronization

/// Composes a message on first use, so that only a few of a batch are in memory at once.
final class LazyWriter: Sendable {
    private let mail: MailRequest
    private let writer = Mutex<MessageWriter?>(nil)

    init(_ mail: MailRequest) { self.mail = mail }

    /// The next piece; nil at the end.
    func next() -> [UInt8]? {
        writer.withLock { writer in
            if writer == nil {
                let boundary = "=_\(UInt64.random(in: 1 ... .max))\(UInt64.random(in: 1 ... .max))"
                // `MailRequest.check` has already rejected whatever could fail here.
                writer = try? MessageWriter(mail, boundary: boundary)
            }
            return writer?.next()
        }
    }
}
