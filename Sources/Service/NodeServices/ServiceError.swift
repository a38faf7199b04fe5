package import MailAPI

/// Why a service did not do what was asked. `text` is for the operator or the application.
package struct ServiceError: Error, CustomStringConvertible {
    package enum Kind: Sendable {
        case invalid, forbidden, notFound, tooLarge
        /// The request is valid, but the present state does not allow it.
        case conflict
        /// `failed` is a fault of this node, and `peerFailed` a fault of another node.
        case failed, peerFailed
        /// A retry may succeed.
        case rateLimited, unavailable
    }

    package let text: String
    package let kind: Kind

    package init(_ text: String, _ kind: Kind = .invalid) { (self.text, self.kind) = (text, kind) }

    package init(_ error: RequestError) {
        let kind: Kind =
            switch error.kind {
            case .malformed, .refusedContent, .suppressedRecipient, .unknownTemplate, .wrongMethod: .invalid
            case .missingKey, .wrongKey, .wrongSignature, .foreignSender: .forbidden
            case .notFound: .notFound
            case .otherContent, .alreadyExists: .conflict
            case .tooLarge: .tooLarge
            case .tooFast: .rateLimited
            case .notNow: .unavailable
            }
        self.init(error.textWithField, kind)
    }

    package var description: String { text }
    package var isTransient: Bool { kind == .rateLimited || kind == .unavailable }
}
