internal import Primitives
package import SMTP

extension Upstream {
    /// Advice on the setting that most often causes this failure; nil if none does.
    package func likelyMisconfiguration(behind failure: ConnectionSetupFailure) -> String? {
        // These words are OpenSSL's and Baton's own, not the upstream's.
        func mentions(_ words: String) -> Bool { failure.reply == nil && failure.text.contains(bytes: words) }
        guard kind == .smtp else { return nil }
        if failure.text.contains(bytes: "closing connection. (EHLO)") { return Upstream.googleHeloAdvice }
        switch failure.stage {
        case .connect where implicitTLS && (mentions("wrong version number") || mentions("packet length too long")):
            return addresses.allSatisfy { $0.hasSuffix(":465") }
                ? "this port does not begin with TLS: set implicitTls: false"
                : "this port does not begin with TLS: remove implicitTls, or use port 465"
        case .connect where mentions("certificate"), .startTLS where mentions("certificate"):
            return "check the certificate: address must have its name, and a private authority needs caFile"
        case .connect where mentions("timed out") && addresses.allSatisfy { $0.hasSuffix(":25") }:
            let other = hostedRelay == .microsoftConnector ? "" : ", or use port 587"
            return "many networks block port 25: check the firewall\(other)"
        case .connect: return "check the host and port in address, and the firewall"
        case .greeting where !implicitTLS && (mentions("timed out") || mentions("connection lost")):
            return "if this port begins with TLS, as 465 does, set implicitTls: true"
        case .startTLS where mentions("offer"): return "use a port with STARTTLS, usually 587"
        case .login: return "check the user, its password or token, and that the account may use SMTP"
        default: return nil
        }
    }
}
