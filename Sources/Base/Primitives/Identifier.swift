/// A 128-bit ID that sorts by creation time: 48 bits of milliseconds, then 80 random bits (the ULID specification).
///
/// All ID types are public and inlinable, because they are the keys of most dictionaries and are compared for every
/// message.
public struct ULID: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The timestamp, followed by 16 random bits.
    public var high: UInt64
    /// 64 random bits.
    public var low: UInt64

    /// Creates an ID from its upper and lower 64 bits.
    @inlinable public init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    package static let zero = ULID(high: 0, low: 0)

    /// Compares the random half first, because it is more likely to differ.
    @inlinable public static func == (a: ULID, b: ULID) -> Bool { a.low == b.low && a.high == b.high }

    /// Orders IDs by creation time.
    @inlinable public static func < (a: ULID, b: ULID) -> Bool { a.high == b.high ? a.low < b.low : a.high < b.high }

    /// Hashes only the lower half, which is already random.
    @inlinable public func hash(into hasher: inout Hasher) { hasher.combine(low) }

    /// The creation time, by the clock of the node that created the ID.
    package var time: WallTime { WallTime(milliseconds: Int64(high >> 16)) }

    /// The length of the text form, which uses Crockford's base 32.
    package static let textSize = 26

    /// The ID as 26 base-32 characters.
    public var description: String {
        String(unsafeUninitializedCapacity: ULID.textSize) { buffer in
            if let start = buffer.baseAddress { write(to: start) }
            return ULID.textSize
        }
    }

    /// Appends the ID's text form to `bytes`.
    package func append(to bytes: inout [UInt8]) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: ULID.textSize) { text in
            if let start = text.baseAddress { write(to: start) }
            bytes.append(contentsOf: text)
        }
    }

    /// Writes the ID's text form to a buffer with room for `textSize` bytes.
    package func write(to text: UnsafeMutablePointer<UInt8>) {
        // 26 characters hold 130 bits, so the first encodes only 3. The character at index 13 has bits of both halves.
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

    /// Parses a 26-character ULID or a UUID, in either case; nil for anything else.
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

    /// The range of IDs that start with a prefix of 1 to 26 characters, or the single ID of a UUID. Nil for other text.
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

/// Crockford's alphabet, without I, L, O and U. It is computed because a stored global needs an initialization check on
/// each use.
@inline(__always)
private var crockfordDigits: StaticString { "0123456789ABCDEFGHJKMNPQRSTVWXYZ" }

private func crockfordValue(_ byte: UInt8) -> UInt8? {
    let upper = byte >= 0x61 && byte <= 0x7a ? byte - 0x20 : byte
    return (0..<32).first { crockfordDigits.utf8Start[Int($0)] == upper }
}

/// Generates increasing IDs. The random bits come from the caller's seed.
///
/// IDs keep increasing if the wall clock goes back by up to a minute. After a longer step they follow the clock instead: the
/// history and erasures take a message's time from its ID, so one ID from the future must not misdate all later messages.
package struct ULIDGenerator: Sendable {
    private var random: SeededRandom
    private var last = ULID.zero
    private var wasRaisedToFloor = false

    package init(seed: UInt64) { random = SeededRandom(seed: seed) }

    /// Makes the next ID greater than `floor`, such as the highest ID found on disk, unless `floor` is over a minute in the future.
    package mutating func raise(to floor: ULID) {
        guard floor > last else { return }
        last = floor
        wasRaisedToFloor = true
    }

    package mutating func next(at wall: WallTime) -> ULID {
        let milliseconds = UInt64(max(0, min(wall.milliseconds, (1 << 48) - 1)))
        let fresh = ULID(high: milliseconds << 16 | random.next() >> 48, low: random.next())
        let floor = last.high >> 16
        if milliseconds > floor || !last.time.agrees(with: fresh.time) {
            last = fresh
        } else if wasRaisedToFloor, floor < (1 << 48) - 1 {
            // Skip to the next millisecond: the previous process may have issued the successor of `floor` without
            // storing it.
            last = ULID(high: (floor + 1) << 16 | fresh.high & 0xffff, low: fresh.low)
        } else {
            last = last.successor
        }
        wasRaisedToFloor = false
        return last
    }
}

/// A message's id, fixed when it is accepted, unique in the cluster (`queue.md`).
public struct MessageID: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The underlying ULID.
    public var ulid: ULID
    /// Uses a ULID as a message ID.
    @inlinable public init(_ ulid: ULID) { self.ulid = ulid }
    /// Compares the underlying ULIDs.
    @inlinable public static func == (a: MessageID, b: MessageID) -> Bool { a.ulid == b.ulid }
    /// Orders message IDs by the time of acceptance.
    @inlinable public static func < (a: MessageID, b: MessageID) -> Bool { a.ulid < b.ulid }
    /// Hashes the underlying ULID.
    @inlinable public func hash(into hasher: inout Hasher) { ulid.hash(into: &hasher) }
    /// The ID as 26 base-32 characters.
    public var description: String { ulid.description }
}

/// A journal's ID. Command output abbreviates it to its last four characters.
public struct JournalID: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The underlying ULID.
    public var ulid: ULID
    /// Uses a ULID as a journal ID.
    @inlinable public init(_ ulid: ULID) { self.ulid = ulid }
    /// Compares the underlying ULIDs.
    @inlinable public static func == (a: JournalID, b: JournalID) -> Bool { a.ulid == b.ulid }
    /// Orders journal IDs by creation time.
    @inlinable public static func < (a: JournalID, b: JournalID) -> Bool { a.ulid < b.ulid }
    /// Hashes the underlying ULID.
    @inlinable public func hash(into hasher: inout Hasher) { ulid.hash(into: &hasher) }
    /// The ID as 26 base-32 characters.
    public var description: String { ulid.description }
    package var abbreviation: String { String(ulid.description.suffix(4)) }
}

/// The random ID of a data directory. A node whose disk is wiped gets a new one (`protocol.md`, 'Names').
public struct DiskID: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The ID's 128 bits.
    public var bits: ULID
    /// Uses 128 bits as a disk ID.
    @inlinable public init(_ bits: ULID) { self.bits = bits }
    /// Compares all 128 bits.
    @inlinable public static func == (a: DiskID, b: DiskID) -> Bool { a.bits == b.bits }
    /// Orders disk IDs numerically.
    @inlinable public static func < (a: DiskID, b: DiskID) -> Bool { a.bits < b.bits }
    /// Hashes the ID's bits.
    @inlinable public func hash(into hasher: inout Hasher) { bits.hash(into: &hasher) }
    /// The ID as 26 base-32 characters.
    public var description: String { bits.description }
}

/// Identifies a member of a replica set: one node together with its current disk.
public struct ReplicaID: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The node's name.
    public var node: String
    /// The ID of the node's data directory, which is unique in the cluster.
    public var disk: DiskID
    /// Creates the ID of a node's disk.
    @inlinable public init(node: String, disk: DiskID) {
        self.node = node
        self.disk = disk
    }
    /// Two IDs are equal if both the node and the disk are.
    @inlinable public static func == (a: ReplicaID, b: ReplicaID) -> Bool { a.disk == b.disk && a.node == b.node }
    /// Orders replicas by node name, then by disk ID.
    @inlinable public static func < (a: ReplicaID, b: ReplicaID) -> Bool {
        a.node == b.node ? a.disk < b.disk : a.node < b.node
    }
    /// Hashes only the disk ID, which is already unique.
    @inlinable public func hash(into hasher: inout Hasher) { disk.hash(into: &hasher) }
    /// The node's name.
    public var description: String { node }
}
