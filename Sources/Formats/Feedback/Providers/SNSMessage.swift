internal import Primitives
internal import SMTP

/// A message that Amazon SNS posts, which wraps an SES event (SNS developer guide, 'Verifying the signatures of Amazon
/// SNS messages').
package struct SNSMessage: Sendable {
    package enum Kind: String, Sendable {
        case notification = "Notification"
        case subscription = "SubscriptionConfirmation"
        case end = "UnsubscribeConfirmation"
    }

    package let kind: Kind
    /// The SNS message id, which stays the same when SNS retries.
    package let id: String
    package let topic: String
    /// The URL of the signing certificate. Check it with `isAmazon` before fetching it.
    package let certificateURL: String
    /// The URL to request in order to confirm a subscription; empty for a notification.
    package let subscribeURL: String
    let message: String
    private let signatureVersion: String
    private let signature: [UInt8]
    private let signedBytes: [UInt8]

    /// Nil if the body is not an SNS message.
    package init?(_ body: [UInt8]) {
        guard let json = JSON(parsing: body, maximumValues: JSON.maximumUnverifiedValues),
            let kind = Kind(rawValue: json["Type"].string),
            let signature = Base64.decode(Array(json["Signature"].string.utf8))
        else { return nil }
        self.kind = kind
        self.signature = signature
        id = json["MessageId"].string
        topic = json["TopicArn"].string
        certificateURL = json["SigningCertURL"].string
        subscribeURL = json["SubscribeURL"].string
        message = json["Message"].string
        signatureVersion = json["SignatureVersion"].string
        let fields =
            kind == .notification
            ? ["Message", "MessageId", "Subject", "Timestamp", "TopicArn", "Type"]
            : ["Message", "MessageId", "SubscribeURL", "Timestamp", "Token", "TopicArn", "Type"]
        var signed = ""
        for field in fields {
            // A missing field, such as `Subject`, is left out of the signed text.
            guard case .text(let value)? = json[field] else { continue }
            signed += "\(field)\n\(value)\n"
        }
        self.signedBytes = Array(signed.utf8)
        guard !id.isEmpty, !topic.isEmpty else { return nil }
    }

    package func isSigned(by key: PublicKey) -> Bool {
        switch signatureVersion {
        case "1": key.verifies(signature, of: signedBytes, .sha1)
        case "2": key.verifies(signature, of: signedBytes, .sha256)
        default: false
        }
    }

    /// Whether the URL really belongs to SNS: `https://sns.REGION.amazonaws.com/…`.
    package static func isAmazon(_ url: String) -> Bool {
        let scheme = "https://sns."
        guard url.hasPrefix(scheme), url.utf8.count <= 2048, url.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f }),
            let slash = url.dropFirst(scheme.count).firstIndex(of: "/")
        else { return false }
        let host = url[url.index(url.startIndex, offsetBy: scheme.count)..<slash]
        for end in [".amazonaws.com", ".amazonaws.com.cn"] where host.hasSuffix(end) {
            // The region must look like `eu-west-1` or `us-gov-east-1`. This excludes `s3`, where anyone may own a
            // bucket named `sns`.
            let parts = host.dropLast(end.count).split(separator: "-", omittingEmptySubsequences: false)
            return parts.count >= 3
                && parts.dropLast().allSatisfy { part in
                    !part.isEmpty && part.utf8.allSatisfy { (0x61...0x7a).contains($0) }
                } && parts[parts.count - 1].count <= 2 && UInt8(parts[parts.count - 1]) != nil
        }
        return false
    }
}
