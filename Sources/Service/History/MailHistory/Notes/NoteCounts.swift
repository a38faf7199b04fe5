package import Primitives

/// The counters that notes contribute to the totals. Unless stated otherwise, a counter counts recipients.
package struct NoteCounts: Codable, Hashable, Sendable {
    /// The raw values are stored on disk, so they must not change.
    package enum Counter: Int {
        /// The number of notes, which shows how complete a copy of the totals is.
        case notes
        /// Deliveries that a late bounce, or a resend, has undone.
        case undoneByBounce, undoneByResend
        /// These three are counted per cause.
        case bounced, deferred, resent
        case confirmed
        /// Recipients accepted by an upstream that reports deliveries. Not stored, because it depends on the configuration.
        case confirmable
        case trackedForOpens, trackedForClicks, withUnsubscribeLink
        case opened, openedWithPixel, openedByMachine, clicked, clickedByMachine, unsubscribed
        /// These two count HTTP requests rather than recipients.
        case opens, clicks
        case uncertain
    }

    /// Keys from this value up hold the buckets of `confirmationTimes`. A `Histogram` would not support subtraction.
    private static let firstHistogramKey = 64

    private var values: [Int: Int] = [:]

    package init() {}

    package var isEmpty: Bool { values.isEmpty }

    package subscript(counter: Counter) -> Int {
        get { values[counter.rawValue] ?? 0 }
        set { values[counter.rawValue] = newValue == 0 ? nil : newValue }
    }

    /// The times from the upstream's `250` to its confirmation.
    package var confirmationTimes: Histogram {
        var times = Histogram()
        for (key, count) in values where key >= NoteCounts.firstHistogramKey {
            times.add(UInt64(clamping: count), inBucket: key - NoteCounts.firstHistogramKey)
        }
        return times
    }

    mutating func recordConfirmation(after time: Duration) {
        var times = Histogram()
        times.record(time)
        for (bucket, _) in times.nonEmptyBuckets { values[NoteCounts.firstHistogramKey + bucket, default: 0] += 1 }
        self[.confirmed] += 1
    }

    package mutating func add(_ other: NoteCounts, times factor: Int = 1) {
        for (key, count) in other.values {
            // Clamp the sum, so that counts from other nodes cannot make later additions overflow.
            let sum = min(max(values[key, default: 0] &+ count &* factor, -1 << 40), 1 << 40)
            values[key] = sum == 0 ? nil : sum
        }
    }

    var encoded: [UInt8] {
        var writer = ByteWriter()
        for (key, count) in values.sorted(by: <) {
            for number in [key, count] { writer.writeVarint(UInt64(truncatingIfNeeded: number)) }
        }
        return writer.bytes
    }

    init(encoded bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        while let key = try? reader.readVarint(), let count = try? reader.readVarint() {
            values[Int(truncatingIfNeeded: key)] = Int(Int32(truncatingIfNeeded: count))
        }
    }
}

/// What one row's notes add to the totals of one upstream and cause.
struct NoteContribution {
    var upstream: String
    var cause = ""
    var counts = NoteCounts()
    /// The reply that has this cause. It is not encoded.
    var exampleReply = ""

    static func encode(_ all: [NoteContribution]) -> [UInt8] {
        var writer = ByteWriter()
        for one in all {
            writer.writeString(one.upstream)
            writer.writeString(one.cause)
            writer.writeString(one.counts.encoded)
        }
        return writer.bytes
    }

    static func decode(_ bytes: [UInt8]) -> [NoteContribution] {
        var (reader, all) = (ByteReader(bytes), [NoteContribution]())
        while let upstream = try? reader.readText(), let cause = try? reader.readText(),
            let counts = try? reader.readBytes()
        {
            all.append(NoteContribution(upstream: upstream, cause: cause, counts: NoteCounts(encoded: counts)))
        }
        return all
    }
}

extension MailRow {
    func noteContributions(_ classifier: RowClassifier) -> [NoteContribution] {
        guard !isGeneratedDSN else { return [] }
        var all = [NoteContribution(upstream: upstream, counts: engagement)]
        func count(_ counter: NoteCounts.Counter, _ note: MailNote, hasCause: Bool) {
            var one = NoteContribution(upstream: note.upstream)
            if hasCause {
                (one.cause, one.exampleReply) = (classifier.cause(note.code, note.text, at: domain), note.reply)
            }
            one.counts[counter] = 1
            all.append(one)
        }
        // A node on 0.5.0 stores no list. If lists counted, it would fetch the rows again in every round.
        all[0].counts[.notes] = notes.count - notes(.list).count
        all[0].counts[.uncertain] = notes(.uncertain).count
        if let deliveryConfirmation {
            all[0].counts.recordConfirmation(after: deliveryConfirmation.receivedAt - changedAt)
        }
        if !wasDeferred, let deferral = notes(.deferred).first { count(.deferred, deferral, hasCause: true) }
        if let lateBounce {
            all[0].counts[.undoneByBounce] = 1
            count(.bounced, lateBounce, hasCause: true)
        }
        for resend in notes(.resent) {
            let failure = notes(.bounced).first { $0.upstream == resend.upstream }
            count(.undoneByResend, resend, hasCause: false)
            count(.resent, failure ?? resend, hasCause: failure != nil)
        }
        return all
    }

    private var engagement: NoteCounts {
        func isTracked(_ what: String) -> Bool {
            state == .delivered && lateBounce == nil && notes(.tracked).contains { $0.text.contains(bytes: what) }
        }
        // An image proxy counts as a person, because it fetches the pixel only when someone opens the message.
        func areByMachine(_ visits: [MailNote]) -> Bool {
            !visits.isEmpty && !visits.contains { $0.source.isEmpty || $0.source == "proxy" }
        }
        let (opens, clicks) = (openCount, notes(.clicked))
        let facts: KeyValuePairs<NoteCounts.Counter, Bool> = [
            .trackedForOpens: isTracked("opens"), .trackedForClicks: isTracked("clicks"),
            .withUnsubscribeLink: isTracked("list"),
            .opened: opens > 0, .openedWithPixel: opens > 0 && isTracked("opens"), .clicked: !clicks.isEmpty,
            .openedByMachine: areByMachine(notes(.opened) + clicks), .clickedByMachine: areByMachine(clicks),
            .unsubscribed: !notes(.unsubscribed).isEmpty,
        ]
        var counts = NoteCounts()
        for (counter, isTrue) in facts where isTrue { counts[counter] = 1 }
        (counts[.opens], counts[.clicks]) = (opens, clicks.count)
        return counts
    }
}

extension OutcomeSums {
    /// The correction that these counts make to the totals from the journals.
    init(_ counts: NoteCounts) {
        self.init()
        noteCounts = counts
        delivered = -counts[.undoneByBounce] - counts[.undoneByResend]
        (bounced, deferred) = (counts[.bounced], counts[.deferred])
    }
}
