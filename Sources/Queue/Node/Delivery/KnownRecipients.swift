internal import Primitives
internal import SMTP

/// The addresses that recently accepted mail, as hashes in a set-associative cache of at most 6 MiB.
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

    private struct Entry: Sendable {
        /// 0 in an empty slot.
        var fingerprint: UInt32 = 0
        /// In seconds since 1970.
        var firstAcceptedUnixSecond: UInt32 = 0
        /// In days since 1970.
        var lastAcceptedUnixDay: UInt16 = 0
        var state = State.accepted
    }

    static let capacity = 1 << 19
    /// How long a delivery is remembered: long enough to span two issues of a monthly newsletter.
    static let retention = Duration.days(35)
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

    /// Records a rejection. Returns the previous state, or nil if the address is not known to have worked.
    ///
    /// - Parameter submitted: For an asynchronous bounce, when the bounced message was submitted. Only earlier deliveries count.
    mutating func recordRejection(_ address: Address, submitted: WallTime?, at now: WallTime) -> State? {
        let place = BucketLocation(address.bytes)
        guard let slot = find(place) else { return nil }
        let entry = pages[place.page][slot]
        guard Duration.days(1) * (Int(now.daysSince1970) - Int(entry.lastAcceptedUnixDay)) <= KnownRecipients.retention,
            submitted.map({ entry.firstAcceptedUnixSecond < $0.secondsSince1970 }) ?? true
        else {
            pages[place.page][slot] = Entry()
            return nil
        }
        pages[place.page][slot].state = .rejected
        return entry.state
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
