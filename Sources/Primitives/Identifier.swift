/// 128 bits that sort by creation time: 48 bits of milliseconds, then 80 bits of chance (the ULID specification).
///
/// Ids are keys of most dictionaries and compared for every message, so all of them are public and inlinable.
public struct ULID: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The time, and 16 bits of chance.
    public var high: UInt64
    /// Chance.
    public var low: UInt64

    /// Of its two halves.
    @inlinable public init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    package static let zero = ULID(high: 0, low: 0)

    /// Whether both halves are the same.
    @inlinable public static func == (a: ULID, b: ULID) -> Bool { a.low == b.low && a.high == b.high }

    /// By their time.
    @inlinable public static func < (a: ULID, b: ULID) -> Bool { a.high == b.high ? a.low < b.low : a.high < b.high }

    /// Hashes the half that is chance alone.
    @inlinable public func hash(into hasher: inout Hasher) { hasher.combine(low) }

    /// The wall time at which it was made, as its maker saw it.
    package var time: WallTime { WallTime(milliseconds: Int64(high >> 16)) }

    /// In characters of Crockford's base 32.
    package static let textSize = 26

    /// The 26 characters.
    public var description: String {
        String(unsafeUninitializedCapacity: ULID.textSize) { buffer in
            if let start = buffer.baseAddress { write(to: start) }
            return ULID.textSize
        }
    }

    /// Appends the 26 characters.
    package func append(to bytes: inout [UInt8]) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: ULID.textSize) { text in
            if let start = text.baseAddress { write(to: start) }
            bytes.append(contentsOf: text)
        }
    }

    /// Writes the 26 characters.
    package func write(to text: UnsafeMutablePointer<UInt8>) {
        // 26 characters of 5 bits are 130: the first holds only the top 3. The 13th has bits of both halves.
        let digits = crockfordDigits.utf8Start
        for index in 0..<12 { text[25 - index] = digits[Int(truncatingIfNeeded: low &>> (5 * index) & 31)] }
        text[13] = digits[Int(truncatingIfNeeded: (low >> 60 | high << 4) & 31)]
        for index in 0..<13 { text[12 - index] = digits[Int(truncatingIfNeeded: high &>> (5 * index + 1) & 31)] }
    }

    /// The same 128 bits written as a UUID (RFC 9562 §4), which clients of Postmark and Resend expect.
    package var uuid: String {
        let bytes = [high, low].flatMap { half in (0..<8).reversed().map { UInt8(truncatingIfNeeded: half >> (8 * $0)) }
        }
        return [0..<4, 4..<6, 6..<8, 8..<10, 10..<16].map { hexadecimal(Array(bytes[$0])) }.joined(separator: "-")
    }

    /// Reads 26 characters or a UUID, in upper or lower case; nil for anything else.
    package init?(text: some StringProtocol) {
        guard text.utf8.count >= 26, let range = ULID.range(prefix: text) else { return nil }
        self = range.lowerBound
    }

    private init?(uuid: [UInt8]) {
        let groups = uuid.split(separator: UInt8(ascii: "-"), omittingEmptySubsequences: false)
        let digits = String(decoding: groups.joined(), as: UTF8.self)
        guard groups.map(\.count) == [8, 4, 4, 4, 12], digits.allSatisfy(\.isHexDigit),
            let high = UInt64(digits.prefix(16), radix: 16), let low = UInt64(digits.dropFirst(16), radix: 16)
        else { return nil }
        self.init(high: high, low: low)
    }

    /// Every id that begins with these 1 to 26 characters, or the one that a UUID spells; nil for anything else.
    package static func range(prefix: some StringProtocol) -> ClosedRange<ULID>? {
        let characters = Array(prefix.utf8)
        if characters.count == 36 { return ULID(uuid: characters).map { $0...$0 } }
        guard (1...26).contains(characters.count) else { return nil }
        var first = ULID.zero
        var last = ULID.zero
        for index in 0..<26 {
            var value: UInt8? = nil
            if index < characters.count {
                guard let digit = crockfordValue(characters[index]) else { return nil }
                value = digit
            }
            if index == 0, let value, value > 7 { return nil }
            first.shiftIn(UInt64(value ?? 0))
            last.shiftIn(UInt64(value ?? (index == 0 ? 7 : 31)))
        }
        return first...last
    }

    private mutating func shiftIn(_ digit: UInt64) {
        high = (high << 5) | (low >> 59)
        low = (low << 5) | digit
    }

    /// The next larger id (wraps around after the largest).
    package var successor: ULID {
        low == .max ? ULID(high: high &+ 1, low: 0) : ULID(high: high, low: low + 1)
    }
}

/// The alphabet leaves out I, L, O and U. Computed: a stored global costs a check of its initialization each time.
@inline(__always)
private var crockfordDigits: StaticString { "0123456789ABCDEFGHJKMNPQRSTVWXYZ" }

private func crockfordValue(_ byte: UInt8) -> UInt8? {
    let upper = byte >= 0x61 && byte <= 0x7a ? byte - 0x20 : byte
    return (0..<32).first { crockfordDigits.utf8Start[Int($0)] == upper }
}

/// Makes ids that only increase, whatever the wall clock does. Chance comes from the caller's seed.
package struct ULIDGenerator: Sendable {
    private var random: SeededRandom
    private var last = ULID.zero
    private var isRaised = false

    package init(seed: UInt64) { random = SeededRandom(seed: seed) }

    /// Never repeats or goes back below `floor`, such as the highest id found on the disk.
    package mutating func raise(to floor: ULID) {
        guard floor > last else { return }
        last = floor
        isRaised = true
    }

    package mutating func next(at wall: WallTime) -> ULID {
        let milliseconds = UInt64(max(0, min(wall.milliseconds, (1 << 48) - 1)))
        let fresh = ULID(high: milliseconds << 16 | random.next() >> 48, low: random.next())
        let floor = last.high >> 16
        if milliseconds > floor {
            last = fresh
        } else if isRaised, floor < (1 << 48) - 1 {
            // The successor of what is on the disk may have been given out by the process before, which wrote nothing of it.
            last = ULID(high: (floor + 1) << 16 | fresh.high & 0xffff, low: fresh.low)
        } else {
            last = last.successor
        }
        isRaised = false
        return last
    }
}

/// A message's id, fixed when it is accepted, unique in the cluster (`queue.md`).
public struct MessageID: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// Its bits.
    public var ulid: ULID
    /// Of these bits.
    @inlinable public init(_ ulid: ULID) { self.ulid = ulid }
    /// Whether they are the same.
    @inlinable public static func == (a: MessageID, b: MessageID) -> Bool { a.ulid == b.ulid }
    /// By their time.
    @inlinable public static func < (a: MessageID, b: MessageID) -> Bool { a.ulid < b.ulid }
    /// Hashes its bits.
    @inlinable public func hash(into hasher: inout Hasher) { ulid.hash(into: &hasher) }
    /// The 26 characters.
    public var description: String { ulid.description }
}

/// A journal's id; tables show its last four characters.
public struct JournalID: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// Its bits.
    public var ulid: ULID
    /// Of these bits.
    @inlinable public init(_ ulid: ULID) { self.ulid = ulid }
    /// Whether they are the same.
    @inlinable public static func == (a: JournalID, b: JournalID) -> Bool { a.ulid == b.ulid }
    /// By their time.
    @inlinable public static func < (a: JournalID, b: JournalID) -> Bool { a.ulid < b.ulid }
    /// Hashes its bits.
    @inlinable public func hash(into hasher: inout Hasher) { ulid.hash(into: &hasher) }
    /// The 26 characters.
    public var description: String { ulid.description }
    package var short: String { String(ulid.description.suffix(4)) }
}

/// 128 random bits written with a data directory; a wiped node has others (`protocol.md`, 'Names').
public struct DiskID: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// Its bits.
    public var bits: ULID
    /// Of these bits.
    @inlinable public init(_ bits: ULID) { self.bits = bits }
    /// Whether they are the same.
    @inlinable public static func == (a: DiskID, b: DiskID) -> Bool { a.bits == b.bits }
    /// By their time.
    @inlinable public static func < (a: DiskID, b: DiskID) -> Bool { a.bits < b.bits }
    /// Hashes its bits.
    @inlinable public func hash(into hasher: inout Hasher) { bits.hash(into: &hasher) }
    /// The 26 characters.
    public var description: String { bits.description }
}

/// One disk of one node: what a replica set is made of.
public struct ReplicaID: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The node's name.
    public var node: String
    /// The disk, which no other node has.
    public var disk: DiskID
    /// Of both.
    @inlinable public init(node: String, disk: DiskID) {
        self.node = node
        self.disk = disk
    }
    /// Whether both are the same.
    @inlinable public static func == (a: ReplicaID, b: ReplicaID) -> Bool { a.disk == b.disk && a.node == b.node }
    /// By node, then by disk.
    @inlinable public static func < (a: ReplicaID, b: ReplicaID) -> Bool {
        a.node == b.node ? a.disk < b.disk : a.node < b.node
    }
    /// Hashes the disk.
    @inlinable public func hash(into hasher: inout Hasher) { disk.hash(into: &hasher) }
    /// The node's name.
    public var description: String { node }
}
