package import EventLoop
import Feedback
internal import Platform
import Primitives
package import Routing
import SMTP

extension Configuration {
    /// The settings for reports that arrive after an upstream has accepted a message: HTTP events, and reports by mail.
    package struct Feedback: Hashable, Sendable {
        /// The listener for upstreams' events, which is separate from the admin API.
        package var listen: HostPort?
        package var certificateFile: String?
        package var privateKeyFile: String?
        /// The lower-case domain that receives reports by mail. Every `envelopeSender` must be in it.
        package var domain: String?
        /// The file with the secret that signs tagged senders. Nil uses the cluster's secrets.
        package var secretFile: String?
        package var keep = UnconfirmedMailSettings()
    }

    mutating func readFeedbackDomain(_ section: ConfigurationSection) {
        let expectation = "a domain such as \"b.example.net\""
        guard let domain = section.string("domain", expectation) else { return }
        feedback.domain = domain.lowercased()
        if !isDomainName(domain) { section.addError("domain", "expected \(expectation), got \"\(domain)\"") }
    }

    /// Must run after `upstreams` and `cluster` have been read.
    func checkUpstreamFeedback(_ file: ConfigurationSection) {
        for (index, upstream) in upstreams.enumerated() { checkFeedback(upstream, at: "upstreams[\(index)]", file) }
    }

    mutating func readMailRetention(_ section: ConfigurationSection) {
        if case .string("off")? = section.value("keepFor")?.kind {
            feedback.keep.duration = nil
        } else if let value = section.value("keepFor") {
            guard case .string(let text) = value.kind, let duration = Duration(text: text), duration > .zero else {
                return section.addError(
                    "keepFor", "expected \"off\" or a duration such as \"4h\", got \(value.diagnosticDescription)")
            }
            feedback.keep.duration = section.duration("keepFor", in: .seconds(1)...Duration.days(7))
            feedback.keep.followsProviders = false
        }
    }

    func checkFeedbackListener(_ section: ConfigurationSection) {
        switch (feedback.certificateFile, feedback.privateKeyFile) {
        case (.some, nil): section.addError("privateKeyFile", "missing: certificateFile needs privateKeyFile")
        case (nil, .some): section.addError("certificateFile", "missing: privateKeyFile needs certificateFile")
        case (nil, nil):
            if let listen = feedback.listen, !listen.isLoopback {
                section.addWarning(
                    "listen",
                    "\(listen) is not a loopback address, so secrets are sent unencrypted: set certificateFile"
                )
            }
        default: break
        }
        if feedback.listen != nil, upstreams.allSatisfy({ $0.feedback == nil }) {
            section.addWarning("listen", "no upstream has feedback: { type: … }, so every request is rejected")
        }
    }

    private func checkFeedback(_ upstream: Upstream, at path: String, _ file: ConfigurationSection) {
        if upstream.feedback != nil, feedback.listen == nil {
            file.report.addError("\(path).feedback", file.position, "needs feedback.listen to receive its events")
        }
        guard let sender = upstream.envelopeSender, let halves = EnvelopeTags.prefixAndSuffix(of: sender) else {
            return
        }
        let domain = halves.after.split(atLast: "@")?.after.lowercased() ?? ""
        if feedback.domain != domain {
            let has = feedback.domain.map { "is \"\($0)\"" } ?? "is missing"
            file.report.addError(
                "\(path).envelopeSender", file.position, "bounces go to \(domain), but feedback.domain \(has)")
        }
        if upstream.feedback == nil, upstream.maximumRecipients > 1, upstreams.count > 1, feedback.keep.duration != nil
        {
            file.report.addWarning(
                "\(path).envelopeSender", file.position,
                "blocked mail with several recipients cannot be resent: set maximumRecipients to 1")
        }
        if feedback.secretFile == nil, cluster.secretFiles.isEmpty {
            file.report.addError(
                "feedback.secretFile", file.position,
                "missing: envelopeSender is signed with a secret; try: \(SecretFile.creationCommand("FILE"))")
        }
    }

    // MARK: An upstream's feedback

    func readFeedback(_ section: ConfigurationSection, into upstream: inout Upstream, _ directory: String) {
        if let sender = section.string("envelopeSender", "a sender such as \"b+{id}@b.example.net\"") {
            let sample = sender.replacing(bytes: "{id}", with: String(repeating: "0", count: EnvelopeTags.tagLength))
            let address = try? Address(path: Array(sample.utf8))
            if EnvelopeTags.prefixAndSuffix(of: sender) == nil || address == nil {
                let room = Address.Limit.localPart - EnvelopeTags.tagLength
                section.addError(
                    "envelopeSender",
                    "expected an address whose local part has {id} and at most \(room) other "
                        + "octets, such as \"b+{id}@b.example.net\", got \"\(sender)\"")
            } else {
                upstream.envelopeSender = sender
            }
        }
        let keys = ["type", "secretFile", "publicKeyFile", "topic", "certificateFile", "failuresOnly"]
        guard let given = section.section("feedback", keys: keys) else { return }
        guard let form = given.choice("type", of: UpstreamFeedback.EventFormat.allCases) else {
            if given.value("type") == nil {
                given.addError(
                    "type",
                    "missing: expected \"ses\", \"sendgrid\", \"mailgun\", \"postmark\", \"resend\" or \"plain\"")
            }
            return
        }
        var feedback = UpstreamFeedback(form)
        feedback.secretFile = given.string("secretFile").map { resolve($0, directory) }
        feedback.publicKeyFile = given.string("publicKeyFile").map { resolve($0, directory) }
        feedback.certificateFile = given.string("certificateFile").map { resolve($0, directory) }
        feedback.topics = given.strings("topic", "a topic's ARN")?.map(\.text) ?? []
        feedback.isFailuresOnly = given.boolean("failuresOnly") ?? false
        checkAuthenticationSettings(of: feedback, given)
        upstream.feedback = feedback
        if form == .resend, section.value("maximumRecipients") == nil { upstream.maximumRecipients = 50 }
    }

    /// Each feedback type authenticates its events differently, and so requires a different key.
    private func checkAuthenticationSettings(of feedback: UpstreamFeedback, _ section: ConfigurationSection) {
        let needed: (key: String, why: String)
        switch feedback.form {
        case .ses:
            needed = (
                "topic", "the ARN of the SNS topic; a valid signature is not enough, because anyone can create a topic"
            )
        case .sendgrid: needed = ("publicKeyFile", "the verification key of the signed event webhook")
        case .mailgun: needed = ("secretFile", "a file with the HTTP webhook signing key")
        case .resend: needed = ("secretFile", "a file with the webhook's signing secret")
        case .postmark:
            needed = (
                "secretFile", "a file with the user:password from the webhook URL, or the secret sent in a header"
            )
        case .plain: needed = ("secretFile", "a file with the secret that is sent as Authorization: Bearer")
        }
        if section.value(needed.key) == nil { section.addError(needed.key, "missing: \(needed.why)") }
        let used = ["type", needed.key] + (feedback.form == .ses ? ["certificateFile"] : [])
        for key in ["secretFile", "publicKeyFile", "topic", "certificateFile"]
        where !used.contains(key) && section.value(key) != nil {
            section.addError(key, "not used with type \"\(feedback.form.rawValue)\"; remove it")
        }
    }

    /// The files that the feedback settings name, each with its key, for `fileProblems` to check.
    func feedbackFiles() -> [(file: String?, path: String, isSecret: Bool)] {
        var files: [(file: String?, path: String, isSecret: Bool)] = [
            (feedback.certificateFile, "feedback.certificateFile", false),
            (feedback.privateKeyFile, "feedback.privateKeyFile", true),
            (feedback.secretFile, "feedback.secretFile", true),
        ]
        for (index, upstream) in upstreams.enumerated() {
            let path = "upstreams[\(index)].feedback"
            files.append((upstream.feedback?.secretFile, "\(path).secretFile", true))
            files.append((upstream.feedback?.publicKeyFile, "\(path).publicKeyFile", false))
            files.append((upstream.feedback?.certificateFile, "\(path).certificateFile", false))
        }
        return files
    }
}
