package import Primitives

/// The totals of a report's groups, by name. They are kept encoded, because a report by domain can have millions of groups.
package struct GroupSums: Hashable, Sendable {
    private var encodedSums: [String: [UInt8]] = [:]

    package init() {}

    package var isEmpty: Bool { encodedSums.isEmpty }

    package var all: some Sequence<(name: String, sums: OutcomeSums)> {
        encodedSums.lazy.map { ($0.key, OutcomeSums(trusted: $0.value)) }
    }

    package var total: OutcomeSums { all.reduce(into: OutcomeSums()) { $0.add($1.sums) } }

    package subscript(name: String) -> OutcomeSums? {
        get { encodedSums[name].map(OutcomeSums.init(trusted:)) }
        set { encodedSums[name] = newValue?.encoded }
    }

    package mutating func add(_ sums: OutcomeSums, to name: String) {
        guard let index = encodedSums.index(forKey: name) else { return self[name] = sums }
        var known = OutcomeSums(trusted: encodedSums.values[index])
        known.add(sums)
        encodedSums.values[index] = known.encoded
    }

    /// The form in which nodes exchange the totals: each group's name, followed by its sums.
    package var encoded: [UInt8] {
        var writer = ByteWriter()
        for (name, sums) in encodedSums {
            writer.writeString(name)
            writer.writeString(sums)
        }
        return writer.bytes
    }

    package mutating func add(encoded bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        while !reader.isAtEnd {
            let name = try reader.readText()
            add(try OutcomeSums(encoded: try reader.readBytes()), to: name)
        }
    }
}

extension OutcomeSums {
    fileprivate var encoded: [UInt8] {
        var writer = ByteWriter()
        for count in [accepted, delivered, deferred, bounced, suppressed, cancelled, complained] {
            writer.writeVarint(UInt64(truncatingIfNeeded: count))
        }
        writer.writeString(noteCounts.isEmpty ? [] : noteCounts.encoded)
        writer.writeString(delays.count == 0 ? [] : delays.encoded)
        writer.writeString(exampleReply)
        return writer.bytes
    }

    fileprivate init(encoded bytes: [UInt8]) throws(MalformedBytes) {
        self.init()
        var reader = ByteReader(bytes)
        // Counts are clamped, so that those from another node cannot make an addition overflow.
        func count() throws(MalformedBytes) -> Int {
            min(max(Int(truncatingIfNeeded: try reader.readVarint()), -1 << 40), 1 << 40)
        }
        (accepted, delivered, deferred, bounced) = try (count(), count(), count(), count())
        (suppressed, cancelled, complained) = try (count(), count(), count())
        noteCounts = NoteCounts(encoded: try reader.readBytes())
        delays.add(encoded: try reader.readBytes())
        exampleReply = try reader.readText()
    }

    fileprivate init(trusted bytes: [UInt8]) {
        do { try self.init(encoded: bytes) } catch { preconditionFailure("sums do not decode: \(error)") }
    }
}
