internal import Primitives
internal import SMTP
internal import Tracking

/// A request's options for open tracking, click tracking and unsubscribe links.
struct TrackingOptions: Sendable {
    enum ClickTrackingScope: Sendable { case none, html, text, both }

    /// Baton's own placeholder for the unsubscribe link, in mail that belongs to a mailing list.
    static let unsubscribePlaceholder = "{{unsubscribe_url}}"
    private static let maximumListNameBytes = 100
    /// The limit on unsubscribe placeholders, each of which costs a search of the content. All providers together define fewer.
    static let maximumPlaceholders = 32

    /// The tracking switches; nil uses the configuration's default.
    var tracksOpens: Bool?
    var clickScope: ClickTrackingScope?
    var isPixelAtTop = false
    var pixelPlaceholder: String?
    /// The mailing list that the message belongs to, and the request field that specified it.
    private(set) var list: (name: String, field: String)?
    /// Whether the list is `*` only because the message has an unsubscribe link and names no list.
    private(set) var isListImplied = false
    /// Postmark's message stream. It counts as a list if its name contains `broadcast`, or the message has an
    /// unsubscribe placeholder.
    var postmarkMessageStream: String?
    var footer: UnsubscribeLinks.Footer?

    var isBroadcastStream: Bool { postmarkMessageStream.map { PostmarkAPI.isBroadcast(stream: $0) } ?? false }

    mutating func setList(_ name: String, _ field: String) throws(RequestError) {
        guard (1...TrackingOptions.maximumListNameBytes).contains(name.utf8.count),
            name.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7f })
        else {
            throw RequestError(
                .malformed, field,
                "expected a name of 1 to \(TrackingOptions.maximumListNameBytes) bytes without control characters")
        }
        (list, isListImplied) = ((name, field), false)
    }

    mutating func setDefaultListIfMissing(_ field: String) {
        if list == nil { (list, isListImplied) = ((MailingList.wildcardName, field), true) }
    }

    /// Applies Postmark's `TrackLinks`. As with the other tracking options, an unknown value is ignored.
    mutating func applyPostmarkTrackLinks(_ value: String) {
        clickScope =
            ["none": ClickTrackingScope.none, "htmlandtext": .both, "htmlonly": .html, "textonly": .text][
                value.lowercased()]
            ?? clickScope
    }

    /// Parses a tracking switch such as `yes` or `disabled`; nil if the value is unclear.
    static func parseFlag(_ value: String) -> Bool? {
        if ["yes", "true", "1", "enabled"].contains(value.trimmingBlanks.lowercased()) { return true }
        return TestFlag.isOff(value) || value.lowercased() == "disabled" ? false : nil
    }
}

/// The configured tracking defaults for one API key or user.
package struct TrackingDefaults: Sendable {
    var tracksOpens: Bool
    var tracksClicks: Bool

    package init(tracksOpens: Bool, tracksClicks: Bool) {
        (self.tracksOpens, self.tracksClicks) = (tracksOpens, tracksClicks)
    }
}

extension MailRequest {
    package var isListImplied: Bool { tracking.isListImplied }
    package var namesList: Bool { tracking.list != nil }

    /// Sets `plan` and `list`. While tracking is off, open and click options are ignored, and a message that needs
    /// Baton's unsubscribe links is rejected.
    ///
    /// - Parameter defaults: Nil while tracking is off.
    mutating func planTracking(_ defaults: TrackingDefaults?) throws(RequestError) {
        if defaults != nil { try obeyTrackingHeaders() }
        let found = try unsubscribePlaceholdersInUse()
        guard let defaults else {
            if let list = tracking.list, tracking.isListImplied || !hasOwnUnsubscribeLink {
                throw RequestError(.malformed, list.field, RequestError.noUnsubscribeLinksText)
            }
            if let first = found.first { throw first.error(RequestError.noUnsubscribeLinksText) }
            // Unsubscribes apply to a list's mail even though Baton adds no links.
            try readListHeaders()
            if tracking.list == nil, tracking.isBroadcastStream, let stream = tracking.postmarkMessageStream {
                try tracking.setList(stream, "MessageStream")
            }
            list = tracking.list?.name
            return
        }
        let isBroadcast = tracking.isBroadcastStream
        if isBroadcast { tracking.footer = .init() }
        if tracking.list == nil, isBroadcast || !found.isEmpty {
            let tag = found.contains { $0.name == "%tag_unsubscribe_url%" } ? tags.first : nil
            if let name = tracking.postmarkMessageStream ?? tag {
                try tracking.setList(name, tag == nil ? "MessageStream" : "o:tag")
            }
            tracking.setDefaultListIfMissing("MessageStream")
        }
        list = tracking.list?.name
        var plan = TrackingPlan()
        let clicks = tracking.clickScope ?? (defaults.tracksClicks ? .html : .none)
        (plan.tracksOpens, plan.isPixelAtTop) = (tracking.tracksOpens ?? defaults.tracksOpens, tracking.isPixelAtTop)
        (plan.tracksClicksInHTML, plan.tracksClicksInText) = (
            clicks == .html || clicks == .both, clicks == .text || clicks == .both
        )
        plan.pixelPlaceholder = tracking.pixelPlaceholder
        plan.unsubscribe = list.map {
            UnsubscribeLinks(list: $0, placeholders: Set(found.map(\.name)).sorted(), footer: tracking.footer)
        }
        let hasOwnLink = list != nil && hasOwnUnsubscribeLink
        plan.unsubscribe?.replacesHeader = !hasOwnLink || found.contains { $0.field.lowercased() == "list-unsubscribe" }
        plan.unsubscribe?.isComposedByBaton = !hasRawContent
        guard !plan.isEmpty else { return }
        if let raw {
            let message = EditableMessage(RawHeader.repaired(raw.message.encodedContent.prefix(1 << 20)))
            if message.isSignedOrEncrypted {
                if let first = found.first { throw first.error("a signed or encrypted message cannot be changed") }
                if plan.tracksOpens || clicks != .none { untrackedReason = "the message is signed or encrypted" }
                guard let list = tracking.list, !hasOwnLink else { return }
                guard
                    !lowercasedHeaderValues(named: "dkim-signature").contains(where: {
                        $0.contains(bytes: "list-unsubscribe")
                    })
                else {
                    throw RequestError(
                        .malformed, list.field,
                        "the message's DKIM signature forbids adding List-Unsubscribe; add it before signing, or let baton sign"
                    )
                }
                (plan.tracksOpens, plan.tracksClicksInHTML, plan.tracksClicksInText) = (false, false, false)
            }
            // Only the first MiB was examined, so a longer message may still have an HTML body.
            if raw.message.byteCount <= 1 << 20, !message.bodies.contains(where: \.isHTML) { plan.tracksOpens = false }
            if plan.isEmpty { untrackedReason = "the message has no HTML body" }
        } else if html == nil, rawSegments.isEmpty {
            plan.tracksOpens = false
        }
        if !plan.isEmpty { self.trackingPlan = plan }
    }

    private var hasOwnUnsubscribeLink: Bool {
        lowercasedHeaderValues(named: "list-unsubscribe").contains { value in
            ["http://", "https://", "mailto:"].contains(where: value.contains(bytes:))
        }
    }

    /// The request's and the raw message's header fields whose lower-case name passes the test.
    func headerFields(where isWanted: (String) -> Bool) -> [NamedValue] {
        let own: [NamedValue] = headers.filter { isWanted($0.name.lowercased()) }
        guard let raw else { return own }
        return own + raw.header.fields { isWanted($0) }
    }

    /// The values of a header field, in lower case.
    private func lowercasedHeaderValues(named name: String) -> [String] {
        headerFields(where: { $0 == name }).map { $0.value.lowercased() }
    }

    private struct PlaceholderUse {
        let name: String
        let field: String

        func error(_ reason: String) -> RequestError {
            RequestError(.malformed, field, "contains \(name), but \(reason)")
        }
    }

    /// The unsubscribe placeholders that the message uses. Throws for one in a place where it cannot be filled in.
    private func unsubscribePlaceholdersInUse() throws(RequestError) -> [PlaceholderUse] {
        let names = Set(unsubscribePlaceholders).filter { variables?.isDefined($0) != true }.sorted()
        guard !names.isEmpty else { return [] }
        guard names.count <= TrackingOptions.maximumPlaceholders else {
            throw RequestError(.tooLarge, SendGridHeader.name, "names too many tags for unsubscribe links: use one")
        }
        let (syntax, patterns) = (PlaceholderSyntax(names), names.map(BytePattern.init))
        func uses(inParts parts: [MessagePart]) throws(RequestError) -> [PlaceholderUse] {
            var uses: [PlaceholderUse] = []
            for part in parts {
                uses += try part.search(for: syntax).counts.keys.map {
                    PlaceholderUse(name: String(decoding: $0, as: UTF8.self), field: part.requestFieldName)
                }
            }
            return uses
        }
        func uses(in fields: [NamedValue]) -> [PlaceholderUse] {
            fields.flatMap { field, value in
                let bytes = Array(value.utf8)
                return zip(names, patterns).filter { $1.firstRange(in: bytes) != nil }.map { name, _ in
                    PlaceholderUse(name: name, field: field)
                }
            }
        }
        let others = headers.filter { $0.name.lowercased() != "list-unsubscribe" } + [("subject", subject ?? "")]
        let misplaced = try uses(inParts: [amp].compactMap(\.self) + alternatives.map(\.part)) + uses(in: others)
        if let first = misplaced.first {
            throw first.error("unsubscribe links are put only into text, HTML and List-Unsubscribe")
        }
        let inContent = try uses(inParts: textParts + (raw?.leadingTexts() ?? [])) + uses(in: variables?.texts ?? [])
        if let first = inContent.first(where: { $0.name.hasSuffix("_email%") || $0.name.hasPrefix("%recipient.") }) {
            throw first.error("baton fills in only the providers' placeholders for unsubscribe links")
        }
        return inContent + uses(in: headers + (raw?.header.fields { $0 == "list-unsubscribe" } ?? []))
    }
}
