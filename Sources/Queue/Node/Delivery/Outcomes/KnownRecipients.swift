internal import Primitives
internal import SMTP

/// The addresses that recently accepted mail, as hashes in a set-associative cache of at most 8 MiB.
///
/// A full set evicts its oldest address. That is harmless for detecting an outage, which needs only a sample.
struct KnownRecipients: Sendable {
    enum State: UInt8, Sendable {
        case accepted
        /// The address was rejected as unknown after it last accepted mail.
        case rejected
        /// Accepted once after a rejection. A relay accepts any address, so one acceptance does not prove that the address works.
        case reaccepted
    }

    /// What was known about an address when it was rejected.
    struct History: Sendable {
        let state: State
        /// Whether it worked within the last day or so, and this rejection is its first or came along with that.
        let mayBePassing: Bool
    }

    private struct Entry: Sendable {
        /// 0 in an empty slot.
        var fingerprint: UInt32 = 0
        /// In seconds since 1970.
        var firstAcceptedUnixSecond: UInt32 = 0
        /// When the current series of rejections began; 0 if the address was never rejected.
        var rejectedUnixSecond: UInt32 = 0
        /// In days since 1970.
        var lastAcceptedUnixDay: UInt16 = 0
        /// The days between the last two deliveries.
        var daysSincePrevious = UInt8.max
        var state = State.accepted
    }

    static let capacity = 1 << 19
    /// How long a delivery is remembered: long enough to span two issues of a monthly newsletter.
    static let retention = Duration.days(35)
    /// How long an address is suppressed whose rejection may be a passing fault of its server.
    static let briefSuppression = Duration.minutes(5)
    private static let slotsPerBucket = 4
    private static let pageSize = 256

    /// The pages share one buffer until each is first written.
    private var pages = [[Entry]](repeating: Array(repeating: Entry(), count: pageSize), count: capacity / pageSize)

    /// Records a delivery. Returns true if the address had been rejected since its last one.
    @discardableResult
    mutating func recordDelivery(_ address: Address, at time: WallTime) -> Bool {
        let (page, slot) = insert(BucketLocation(address.bytes), at: time)
        let wasRejected = pages[page][slot].state == .rejected
        pages[page][slot].state = wasRejected ? .reaccepted : .accepted
        return wasRejected
    }

    /// Records a past delivery, without changing the address's current state.
    mutating func restoreDelivery(_ address: [UInt8], at time: WallTime) {
        _ = insert(BucketLocation(address), at: time)
    }

    /// Records a rejection. Returns nil if the address is not known to have worked.
    ///
    /// - Parameter submitted: For an asynchronous bounce, when the bounced message was submitted. Only earlier deliveries count.
    mutating func recordRejection(_ address: Address, submitted: WallTime?, at now: WallTime) -> History? {
        let place = BucketLocation(address.bytes)
        guard let slot = find(place) else { return nil }
        let entry = pages[place.page][slot]
        guard Duration.days(1) * (Int(now.daysSince1970) - Int(entry.lastAcceptedUnixDay)) <= KnownRecipients.retention,
            submitted.map({ entry.firstAcceptedUnixSecond < $0.secondsSince1970 }) ?? true
        else {
            pages[place.page][slot] = Entry()
            return nil
        }
        // The 250 for a message that bounced later is no delivery, and neither is a 250 after an earlier bounce.
        let isFirst = submitted == nil ? entry.state != .rejected : entry.rejectedUnixSecond == 0
        if isFirst { pages[place.page][slot].rejectedUnixSecond = now.secondsSince1970 }
        pages[place.page][slot].state = .rejected
        let sinceFirst = Int64((submitted ?? now).secondsSince1970) - Int64(pages[place.page][slot].rejectedUnixSecond)
        let days =
            Int(now.daysSince1970) - Int(entry.lastAcceptedUnixDay)
            + (submitted == nil ? 0 : Int(entry.daysSincePrevious))
        return History(state: entry.state, mayBePassing: days <= 1 && .seconds(sinceFirst) < Self.briefSuppression)
    }

    private struct BucketLocation {
        let fingerprint: UInt32
        let page: Int
        let slots: Range<Int>

        init(_ address: [UInt8]) {
            let hash = caseInsensitiveHash(address)
            let first = Int(hash >> 32) % (capacity / slotsPerBucket) * slotsPerBucket
            fingerprint = UInt32(truncatingIfNeeded: hash) | 1
            page = first / pageSize
            slots = first % pageSize..<first % pageSize + slotsPerBucket
        }
    }

    private func find(_ place: BucketLocation) -> Int? {
        place.slots.first { pages[place.page][$0].fingerprint == place.fingerprint }
    }

    private mutating func insert(_ place: BucketLocation, at time: WallTime) -> (page: Int, slot: Int) {
        let page = place.page
        if let slot = find(place) {
            pages[page][slot].firstAcceptedUnixSecond = min(
                pages[page][slot].firstAcceptedUnixSecond, time.secondsSince1970)
            let gap = Int(time.daysSince1970) - Int(pages[page][slot].lastAcceptedUnixDay)
            pages[page][slot].daysSincePrevious =
                gap >= 0 ? UInt8(clamping: gap) : min(UInt8(clamping: -gap), pages[page][slot].daysSincePrevious)
            pages[page][slot].lastAcceptedUnixDay = max(pages[page][slot].lastAcceptedUnixDay, time.daysSince1970)
            return (page, slot)
        }
        var oldest = place.slots.lowerBound
        for slot in place.slots where pages[page][slot].lastAcceptedUnixDay < pages[page][oldest].lastAcceptedUnixDay {
            oldest = slot
        }
        pages[page][oldest] = Entry(
            fingerprint: place.fingerprint, firstAcceptedUnixSecond: time.secondsSince1970,
            lastAcceptedUnixDay: time.daysSince1970)
        return (page, oldest)
    }
}

extension WallTime {
    fileprivate var secondsSince1970: UInt32 { UInt32(clamping: milliseconds / 1000) }
    fileprivate var daysSince1970: UInt16 { UInt16(clamping: milliseconds / 86_400_000) }
}
