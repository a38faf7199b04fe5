/// A header field with which one sending service decides who gets a message, or what each recipient gets. Any other server would
/// ignore the field, and deliver it to the recipients.
package enum ControlField: String, CaseIterable, Sendable {
    case mailgunRecipientVariables = "x-mailgun-recipient-variables"
    case mailgunTestMode = "x-mailgun-drop-message"
    case sendGridOptions = "x-smtpapi"
    case mandrillMergeVariables = "x-mc-mergevars"
    case brevoTestMode = "x-sib-sandbox"
    case sparkPostOptions = "x-msys-api"

    private static let names = allCases.map { (field: $0, bytes: Array($0.rawValue.utf8)) }

    /// - Parameter name: In any case.
    package init?(name: some Collection<UInt8>) {
        let known = Self.names.first {
            $0.bytes.count == name.count && name.elementsEqual($0.bytes) { lowercased($0) == $1 }
        }
        guard let known else { return nil }
        self = known.field
    }
}
