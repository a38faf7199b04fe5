internal import Primitives

/// One node's reputation data for one upstream: the value of the gossip record `reputation/UPSTREAM`.
///
/// Counts are encoded in sixteenths and times as ages in tenths of a second, all as variable-length integers. Providers
/// are identified by name, because their numbers differ between nodes. The most important entries come first, and those
/// that do not fit are omitted.
struct ReputationRecord: Hashable, Sendable {
    struct Entry: Hashable, Sendable {
        var provider: String
        var block = ProviderBlockState()
        var longTerm = Tally()
        var shortTerm = Tally()
        /// The reply that caused the block; empty if the pair is not blocked or returning.
        var reply = ""
    }

    static let maximumBytes = 8 << 10
    static let version: UInt8 = 1
    private static let maximumProviderNameLength = 64

    var feedback = Reputation.FeedbackTimes()
    var entries: [Entry] = []

    // MARK: Writing

    /// - Parameter sequence: Distinguishes the record from the previous one, even if their contents are equal.
    func encoded(sequence: UInt8, at now: Instant) -> [UInt8] {
        var writer = ByteWriter(reserving: 1024)
        writer.write(ReputationRecord.version)
        writer.write(sequence)
        writer.writeAge(feedback.lastFeedbackAt, now)
        writer.writeAge(feedback.lastConfirmation, now)
        for entry in entries {
            let size = writer.bytes.count
            write(entry, to: &writer, now)
            guard writer.bytes.count <= ReputationRecord.maximumBytes else {
                writer.bytes.removeSubrange(size...)
                break
            }
        }
        return writer.bytes
    }

    private func write(_ entry: Entry, to writer: inout ByteWriter, _ now: Instant) {
        let block = entry.block
        writer.writeString(entry.provider.utf8.characterSafePrefix(ReputationRecord.maximumProviderNameLength))
        writer.write(block.phase.rawValue | block.recoveryLevel << 2)
        for tally in [entry.longTerm, entry.shortTerm] {
            for index in 0..<4 { writer.writeCount(tally.counts[index]) }
        }
        writer.writeVarint(UInt64(block.term))
        guard block.term > 0 else { return }
        writer.writeVarint(UInt64(block.countsResetTerm))
        writer.writeAge(block.phaseBeganAt, now)
        guard block.phase != .open else { return }
        writer.writeCount(block.stepCounts.weightedSuccesses)
        writer.writeVarint(UInt64(block.stepCounts.successCount))
        writer.writeVarint(UInt64(block.stepCounts.refused))
        writer.writeAge(block.lastProbe, now)
        writer.writeVarint(UInt64(block.probeCount))
        writer.writeVarint(UInt64(block.summary.results))
        writer.writeVarint(UInt64(block.summary.refused))
        writer.writeVarint(UInt64(block.summary.refusedByFeedback))
        writer.writeString(entry.reply.utf8.characterSafePrefix(Reputation.maximumReplyLength))
    }

    init() {}

    // MARK: Reading

    /// Decodes a record. Returns nil for malformed bytes or another format version, and never traps.
    init?(_ bytes: [UInt8], at now: Instant) {
        guard bytes.count <= ReputationRecord.maximumBytes else { return nil }
        var reader = ByteReader(bytes)
        do {
            guard try reader.read(UInt8.self) == ReputationRecord.version else { return nil }
            _ = try reader.read(UInt8.self)
            feedback.lastFeedbackAt = try reader.readAge(now)
            feedback.lastConfirmation = try reader.readAge(now)
            while !reader.isAtEnd {
                guard entries.count < Reputation.maximumProviders else { return nil }
                entries.append(try ReputationRecord.entry(&reader, now))
            }
        } catch {
            return nil
        }
    }

    private static func entry(_ reader: inout ByteReader, _ now: Instant) throws(MalformedBytes) -> Entry {
        var entry = Entry(provider: try reader.readText())
        guard !entry.provider.isEmpty, entry.provider.utf8.count <= maximumProviderNameLength * 3 else {
            throw MalformedBytes("invalid provider name")
        }
        let state = try reader.read(UInt8.self)
        guard let phase = ProviderBlockState.Phase(rawValue: state & 3) else {
            throw MalformedBytes("invalid block phase")
        }
        let level = state >> 2
        guard phase == .returning ? (1..<ProviderBlockState.recoveryLevelCount).contains(level) : level == 0 else {
            throw MalformedBytes("a level out of range")
        }
        entry.block.phase = phase
        entry.block.recoveryLevel = level
        entry.longTerm = try reader.readTally()
        entry.shortTerm = try reader.readTally()
        entry.block.term = try reader.readTerm()
        guard entry.block.term > 0 else {
            guard phase == .open else { throw MalformedBytes("a block without a term") }
            return entry
        }
        entry.block.countsResetTerm = try reader.readTerm()
        guard entry.block.countsResetTerm <= entry.block.term else {
            throw MalformedBytes("a restart time in the future")
        }
        entry.block.phaseBeganAt = try reader.readAge(now) ?? now
        guard phase != .open else { return entry }
        entry.block.stepCounts.weightedSuccesses = try reader.readCount()
        entry.block.stepCounts.successCount = try reader.readNumber()
        entry.block.stepCounts.refused = try reader.readNumber()
        entry.block.lastProbe = try reader.readAge(now)
        entry.block.probeCount = UInt32(try reader.readNumber())
        entry.block.summary.results = try reader.readNumber()
        entry.block.summary.refused = try reader.readNumber()
        entry.block.summary.refusedByFeedback = try reader.readNumber()
        entry.reply = Reputation.shortened(try reader.readText())
        return entry
    }
}

extension ByteWriter {
    fileprivate mutating func writeCount(_ count: Double) { writeVarint(UInt64((max(0, count) * 16).rounded())) }

    fileprivate mutating func writeAge(_ instant: Instant?, _ now: Instant) {
        writeVarint(instant.map { UInt64(max(0, (now - $0).milliseconds / 100)) + 1 } ?? 0)
    }
}

extension ByteReader {
    private static let maximumNumber: UInt64 = 1 << 31
    private static let maximumEncodedCount: UInt64 = 1 << 44
    private static let maximumAge: UInt64 = 1 << 34

    fileprivate mutating func readCount() throws(MalformedBytes) -> Double {
        let count = try readVarint()
        guard count <= Self.maximumEncodedCount else { throw MalformedBytes("a count out of range") }
        return Double(count) / 16
    }

    fileprivate mutating func readTally() throws(MalformedBytes) -> Tally {
        Tally(SIMD4(try readCount(), try readCount(), try readCount(), try readCount()))
    }

    fileprivate mutating func readNumber() throws(MalformedBytes) -> Int {
        let number = try readVarint()
        guard number <= Self.maximumNumber else { throw MalformedBytes("a number out of range") }
        return Int(number)
    }

    fileprivate mutating func readTerm() throws(MalformedBytes) -> UInt32 {
        let term = try readVarint()
        guard term <= UInt64(ProviderBlockState.maximumTerm) else { throw MalformedBytes("a term out of range") }
        return UInt32(term)
    }

    fileprivate mutating func readAge(_ now: Instant) throws(MalformedBytes) -> Instant? {
        let age = try readVarint()
        guard age <= Self.maximumAge else { throw MalformedBytes("an age out of range") }
        return age == 0 ? nil : now + .milliseconds(-Int64(age - 1) * 100)
    }
}
