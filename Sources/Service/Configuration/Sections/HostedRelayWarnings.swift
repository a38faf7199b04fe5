internal import Primitives
internal import Routing

extension Configuration {
    /// Settings that are valid, but known to harm mail at this upstream's host. `config check` and `doctor` show them.
    package var hostedRelayWarnings: [(index: Int, text: String)] {
        upstreams.enumerated().compactMap { index, upstream in warning(about: upstream).map { (index, $0) } }
    }

    private func warning(about upstream: Upstream) -> String? {
        switch upstream.hostedRelay {
        case _ where upstream.mailsWholeHeader && upstream.maximumRecipients == 1:
            return
                "with maximumRecipients: 1, Resend probably sends each addressee several copies of a message; set it to 50"
        case .sesMailManager
        where !canaryUpstreams.contains { $0.name == upstream.name } || canary.seeds.allSatisfy { $0.imap == nil }:
            return
                "SES Mail Manager replies 250 before it asks SES, so a suspended account looks healthy and its mail is lost; "
                + "use IAM SMTP credentials (baton setup --provider ses), or add a canary with a seed mailbox"
        case .googleRelay:
            let names = Array(upstream.sourceNames.values) + [upstream.helo ?? smtp.hostname]
            return names.contains(where: Configuration.isGenericHostName) ? Upstream.googleHeloAdvice : nil
        default: return nil
        }
    }

    private static func isGenericHostName(_ name: String) -> Bool {
        guard let (_, top) = name.lowercased().split(atLast: ".") else { return true }
        return name.hasPrefix("[") || ["local", "localdomain", "localhost", "lan", "internal", "invalid"].contains(top)
    }
}
