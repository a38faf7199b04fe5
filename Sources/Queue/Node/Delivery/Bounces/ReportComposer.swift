internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Turns delivery reports into signed messages that fit an outcome frame.
struct ReportComposer: Sendable {
    /// The number of reports signed in this turn.
    private var signatureCountInTurn = 0

    mutating func endTurn() { signatureCountInTurn = 0 }

    /// Nil if even the shortest form of the report is too long.
    mutating func compose(
        _ report: DeliveryReport, inheriting options: EnvelopeOptions, _ configuration: NodeConfiguration, _ now: Now
    ) -> AcceptRecord? {
        var report = report
        repeat {
            let record = makeAcceptRecord(of: report, inheriting: options, configuration, now)
            if Frame.bodyLength(of: .accept(record)) <= Settlement.maximumReportBytes { return record }
        } while report.shorten()
        return nil
    }

    private mutating func makeAcceptRecord(
        of report: DeliveryReport, inheriting options: EnvelopeOptions, _ configuration: NodeConfiguration, _ now: Now
    ) -> AcceptRecord {
        let content = report.content()
        let (bytes, isEightBit) = signed(content, with: configuration.domainKeys, now)
        var record = AcceptRecord(
            id: report.id, time: now.wall, reversePath: nil,
            recipients: configuration.recipients.destinations(ofReportTo: report.to).map(\.bytes),
            content: .inline(bytes), size: UInt64(bytes.count))
        record.isEightBit = isEightBit
        record.isInternationalized = content.smtputf8
        record.originalMessageID = report.originalID
        // A report inherits the original's priority (RFC 6710 §4.6) and REQUIRETLS (RFC 8689 §5).
        record.options.priority = options.priority
        if options.tls == .required { record.options.tls = .required }
        return record
    }

    /// Signs a report with DKIM. It is converted to 7 bits first, so that no later server has to change it (RFC 6376
    /// §5.3).
    private mutating func signed(_ content: DeliveryReport.Content, with keys: DomainKeys, _ now: Now) -> (
        bytes: [UInt8], isEightBit: Bool
    ) {
        var (report, isEightBit) = (content.bytes, content.body == .eightBit)
        guard !keys.isEmpty, signatureCountInTurn < Node.maximumSignedReportsPerTurn else {
            return (report, isEightBit)
        }
        signatureCountInTurn += 1
        if isEightBit {
            var encoder = SevenBitConverter(signing: report, isWhole: true)
            report = encoder.append(report[...]) + encoder.finish()
            isEightBit = encoder.hasEightBit
        }
        return (keys.signatures(of: report, at: now.wall) + report, isEightBit)
    }
}
