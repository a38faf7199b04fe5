internal import CSASL
internal import Glibc

/// The process-wide GNU SASL context.
// Sendable: the context is immutable after `init`, and each session belongs to one exchange.
private final class SASLLibrary: @unchecked Sendable {
    static let shared = SASLLibrary()

    let context: OpaquePointer?

    private init() {
        var made: OpaquePointer?
        context = gsasl_init(&made) == 0 ? made : nil
        gsasl_callback_set(context) { _, session, property in
            guard let hook = gsasl_session_hook_get(session) else { return Int32(GSASL_NO_CALLBACK.rawValue) }
            return Unmanaged<SASLSession>.fromOpaque(hook).takeUnretainedValue().handlePropertyRequest(property)
        }
    }
}

/// One SASL exchange, run by GNU SASL. Input and output are in base64, as in SMTP.
final class SASLSession {
    enum Side { case client, server }

    enum StepResult: Hashable {
        /// Send this to the peer, and call `step` again with its reply.
        case needsMore(String)
        /// The mechanism succeeded. The text, if not empty, must still be sent to the peer.
        case done(String)
        case failed(malformed: Bool)
    }

    private let pointer: OpaquePointer
    /// The library's callback. It sets a missing property or validates credentials, and returns whether it succeeded.
    private let propertyProvider: (SASLSession, Gsasl_property) -> Bool

    /// Returns nil if the library does not support the mechanism.
    init?(_ side: Side, _ mechanism: String, propertyProvider: @escaping (SASLSession, Gsasl_property) -> Bool) {
        var made: OpaquePointer?
        guard let context = SASLLibrary.shared.context else { return nil }
        let result =
            side == .client
            ? gsasl_client_start(context, mechanism, &made) : gsasl_server_start(context, mechanism, &made)
        guard result == 0, let made else { return nil }
        pointer = made
        self.propertyProvider = propertyProvider
        gsasl_session_hook_set(made, Unmanaged.passUnretained(self).toOpaque())
    }

    deinit { gsasl_finish(pointer) }

    subscript(property: Gsasl_property) -> String? {
        get { gsasl_property_fast(pointer, property).map { String(cString: $0) } }
        set { _ = gsasl_property_set(pointer, property, newValue) }
    }

    fileprivate func handlePropertyRequest(_ property: Gsasl_property) -> Int32 {
        Int32(propertyProvider(self, property) ? GSASL_OK.rawValue : GSASL_NO_CALLBACK.rawValue)
    }

    /// - Parameter input: The peer's last message; nil if it has not sent one yet.
    func step(_ input: String?) -> StepResult {
        var output: UnsafeMutablePointer<CChar>?
        let result = gsasl_step64(pointer, input, &output)
        defer { gsasl_free(output) }
        let text = output.map { String(cString: $0) } ?? ""
        switch UInt32(bitPattern: result) {
        case GSASL_OK.rawValue: return .done(text)
        case GSASL_NEEDS_MORE.rawValue: return .needsMore(text)
        case GSASL_BASE64_ERROR.rawValue, GSASL_MECHANISM_PARSE_ERROR.rawValue, GSASL_SASLPREP_ERROR.rawValue:
            return .failed(malformed: true)
        default: return .failed(malformed: false)
        }
    }
}
