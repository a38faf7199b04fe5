internal import Canaries
internal import Node

enum CanaryText {
    /// The steps that a canary has taken so far.
    static func steps(_ canary: CanaryStatus, timeoutSeconds: Double) -> [String] {
        var lines: [String] = []
        if let keys = canary.signedWith {
            lines.append(
                "signed       "
                    + (keys.isEmpty ? "no: Baton has no DKIM key for the sender" : "with \(formatList(keys))"))
        }
        if let remote = canary.remote { lines.append("connected    \(remote), \(canary.tls ?? "unencrypted")") }
        if let reply = canary.reply { lines.append("accepted     \(reply)") }
        guard canary.result != CanaryOutcome.pending.rawValue else {
            return lines
                + (canary.reply == nil ? [] : ["waiting      up to \(briefDuration(timeoutSeconds)) for the result"])
        }
        return lines + ["result       \(result(canary))"]
    }

    /// The lines in `upstreams show`.
    static func summary(_ upstream: UpstreamStatus) -> [String] {
        guard let canaries = upstream.canaries, let perDay = upstream.canariesPerDay else { return [] }
        let lines = canaries.flatMap { canary in
            let time = canary.time.prefix(19).replacing("T", with: " ")
            let moved = canary.keptShare.map { " · its share is cut to \(percentage($0))" } ?? ""
            return [
                "canary       at \(canary.provider): \(result(canary))\(moved)",
                "             to \(canary.seed ?? "a seed"), \(time) UTC",
            ]
        }
        return ["canaries     \(groupedDigits(perDay)) a day" + (canaries.isEmpty ? "; no result yet" : "")]
            + lines.map(printable)
    }

    private static func result(_ canary: CanaryStatus) -> String {
        let explanation: String? =
            switch CanaryOutcome(rawValue: canary.result) {
            case .accepted: "whether it arrived is not known without IMAP or a webhook"
            case .delivered: "as the provider reports; the folder is not known"
            case .unconfirmed: "the provider has reported nothing"
            case .missing: "neither in the inbox nor in the spam folder"
            default: nil
            }
        let outcome = canary.result + (canary.delaySeconds.map { " after \(briefDuration($0))" } ?? "")
        let checks = canary.authentication.map { "\($0.uppercased()) \($1)" }
        return ([outcome] + checks + [explanation, canary.reason].compactMap(\.self)).joined(separator: " · ")
    }
}
