internal import Primitives

/// The relay hosts whose peculiarities Baton knows by their names (`ops/docs/guides/providers.md`).
package enum HostedRelay: Sendable {
    /// A Microsoft 365 tenant's MX host, which relays for the clients that an inbound connector names.
    case microsoftConnector
    /// Microsoft's High Volume Email, for the tenant's own recipients.
    case microsoftHighVolume
    case googleRelay
    /// It replies `250` before it asks Amazon SES.
    case sesMailManager
    case resend

    /// - Parameter address: `HOST:PORT`.
    package init?(address: String) {
        let host = HostedRelay.host(of: address)
        switch host {
        case "smtp.hve.mx.microsoft", "smtp-hve.office365.com": self = .microsoftHighVolume
        case "smtp-relay.gmail.com": self = .googleRelay
        case "smtp.resend.com": self = .resend
        case _ where host.hasSuffix(".mail-manager-smtp.amazonaws.com"): self = .sesMailManager
        case _
        where [".mail.protection.outlook.com", ".mail.protection.office365.us", ".mx.microsoft"].contains(
            where: host.hasSuffix):
            self = .microsoftConnector
        default: return nil
        }
    }

    fileprivate static func host(of address: String) -> String {
        (address.split(atLast: ":")?.before ?? address).lowercased().trimmingScalars { $0 == "." }
    }
}

extension Upstream {
    package static let googleHeloAdvice =
        "Google's relay turns away a generic name in EHLO: set helo to a name in one of your Workspace domains"

    package var hostedRelay: HostedRelay? { addresses.lazy.compactMap(HostedRelay.init).first }

    /// Whether Baton must find out by itself if the upstream's rejections are a filter's verdicts.
    var mayBeFilter: Bool { isAuthoritative == nil && kind == .smtp && !isSendingService }

    /// Microsoft 365 and Google do not count, because they apply a company's own rules.
    private var isSendingService: Bool {
        let otherServices = [".postmarkapp.com", ".mailjet.com", ".smtp2go.com"]
        return isAmazonSES || hostedRelay == .sesMailManager || hostedRelay == .resend
            || ControlProvider(of: self) != nil
            || feedback.map { $0.form != .plain } == true
            || addresses.contains { otherServices.contains(where: HostedRelay.host(of: $0).hasSuffix) }
    }

    /// Resend mails each transaction to all addressees in the header, so a message must not be split. Its events concern a whole
    /// transaction.
    package var mailsWholeHeader: Bool { feedback?.form == .resend || hostedRelay == .resend }
}
