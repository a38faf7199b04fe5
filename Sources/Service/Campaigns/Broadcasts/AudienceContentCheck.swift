internal import Contacts
internal import EventLoop
internal import MailAPI
internal import Primitives
internal import SendingAPI
internal import Templates

/// Checks a broadcast's content for its whole audience. Rendering every message would take as long as sending the broadcast, so
/// contacts that the template treats alike are grouped, and one message per group is rendered.
struct AudienceContentCheck: Sendable {
    private static let maximumGroups = 2000
    private static let timeout = Duration.seconds(10)
    private static let maximumWarnings = 20
    /// The HTML size that causes a warning. Gmail clips at about 102 kB, and the messages of a group differ by up to
    /// `sizeBucketBytes`.
    private static let gmailClippingThreshold = 100_000
    private static let sizeBucketBytes = 1000

    /// The lower-case words in the template's tags, and whether a helper examines the value of that name.
    private var isHelperInputByVariable: [String: Bool] = [:]
    private var similarContactGroups: [[String]: (contact: Contact, count: Int)] = [:]
    private var contactCount = 0

    init(_ content: BroadcastContent) {
        for case let source? in TemplatePart.allCases.flatMap({ [content.template[$0], content.layout?[$0]] }) {
            for rest in source.lowercased().split(bytes: "{{", omittingEmptySubsequences: false).dropFirst() {
                let words = rest.unicodeScalars.prefix { $0 != "}" }.split { !$0.properties.isXIDContinue && $0 != "-" }
                    .map { String($0) }
                let isExamined =
                    words.count { !["if", "unless", "else", "insert", "contact", "root"].contains($0) } > 1
                for word in words {
                    isHelperInputByVariable[word] = isExamined || isHelperInputByVariable[word] == true
                }
            }
        }
    }

    mutating func add(_ contact: Contact) {
        let used = contact.attributes.filter { isHelperInputByVariable[$0.name.lowercased()] != nil }
        let size = used.reduce(0) { $0 + $1.value.utf8.count } / Self.sizeBucketBytes
        let present = used.map { $0.booleanValue == false ? "!" + $0.name : $0.name } + [String(size)]
        var key = present + used.filter { isHelperInputByVariable[$0.name.lowercased()] == true }.map(\.value)
        // Values such as dates can be unique per contact. Once half of `maximumGroups` exist, group new contacts only by which
        // attributes they have, not by the values.
        if similarContactGroups.count >= Self.maximumGroups / 2, similarContactGroups[key] == nil { key = present }
        if similarContactGroups.count < Self.maximumGroups || similarContactGroups[key] != nil {
            similarContactGroups[key, default: (contact, 0)].count += 1
        }
        contactCount += 1
    }

    /// Throws if no contact would get a usable message, or some would get a dead unsubscribe link.
    ///
    /// - Returns: The warnings, and the template variables for which some contacts have no value.
    func check(with sender: BulkSender) async throws(RequestError) -> (warnings: [String], missing: [String]) {
        var faults: [String: (example: String, count: Int)] = [:]
        var (missing, errors) = (Set<String>(), [RequestError]())
        var (checked, hasContent, isSigned) = (0, false, true)
        let end = Clock.instant() + Self.timeout
        for (contact, count) in similarContactGroups.values.sorted(by: { $0.count > $1.count }) {
            let result = await sender.review(for: .init(contact))
            if case .success(let review) = result, let link = review.deadUnsubscribeLink {
                throw RequestError(
                    .malformed, "template",
                    "the link to \(link) would not unsubscribe anyone; write {{unsubscribe_url}}")
            }
            var found: [String] = []
            do throws(RequestError) {
                let review = try result.get()
                missing.formUnion(review.missingVariables)
                found = review.faults + review.missingVariables.map { "has no value for \($0)" }
                let message = try await sender.composeSample(to: .init(contact))
                (hasContent, isSigned) = (hasContent || !review.hasEmptyBody, message.isSigned)
                if message.htmlBytes > Self.gmailClippingThreshold {
                    found.append(
                        "has \(message.htmlBytes / 1000) kB of HTML after tracking, and Gmail clips it at about 102 kB")
                }
            } catch {
                errors.append(error)
                found.append("cannot be sent: \(error.textWithField)")
            }
            for fault in found { faults[fault, default: (contact.address, 0)].count += count }
            checked += count
            if Clock.instant() > end { break }
        }
        guard hasContent else {
            throw errors.first ?? RequestError(.malformed, "template", "the body is empty; see baton template show")
        }
        var warnings = faults.sorted { ($1.value.count, $0.key) < ($0.value.count, $1.key) }.prefix(
            Self.maximumWarnings
        ).map {
            ($1.count == contactCount ? "" : "for \($1.count) of \(contactCount) contacts, such as \($1.example), ")
                + "the message \($0)"
        }
        if checked < contactCount {
            warnings.append("the template is too complex to check for \(contactCount - checked) of the contacts")
        }
        if !isSigned {
            warnings.append(
                "no DKIM key signs for the sender's domain; unless the upstream signs the mail, large mailbox providers will "
                    + "reject it: publish the DNS record of a pending key (baton domain list), or else see baton domain add"
            )
        }
        return (warnings, missing.sorted())
    }
}
