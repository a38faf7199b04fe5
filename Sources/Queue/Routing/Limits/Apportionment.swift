/// Divides a limit among the nodes according to their demand. The parts are integers, and never sum to more than the
/// whole.
enum Apportionment {
    /// Divides in proportion to the weights by the largest remainder method. Earlier entries win ties.
    static func proportionalShares(_ whole: Int, _ weights: [Double]) -> [Int] {
        let sum = weights.reduce(0, +)
        guard whole > 0, sum > 0 else { return weights.map { _ in 0 } }
        var parts: [Int] = []
        var remainders: [(fraction: Double, index: Int)] = []
        for (index, weight) in weights.enumerated() {
            let exact = Double(whole) * (weight / sum)
            let part = min(Int(exact), whole)
            parts.append(part)
            if weight > 0 { remainders.append((exact - Double(part), index)) }
        }
        var left = whole - parts.reduce(0, +)
        remainders.sort { $0.fraction == $1.fraction ? $0.index < $1.index : $0.fraction > $1.fraction }
        for (_, index) in remainders where left > 0 {
            parts[index] += 1
            left -= 1
        }
        return parts
    }

    /// Gives each node a minimum share, and divides the rest in proportion to demand. A node with demand gets at least a tenth of
    /// an equal share. An idle node keeps up to a hundredth of the whole, so that its first message need not wait.
    static func sharesByDemand(_ whole: Int, wants: [Double]) -> [Int] {
        guard !wants.isEmpty, wants.contains(where: { $0 > 0 }) else {
            return proportionalShares(whole, wants.map { _ in 1 })
        }
        let tenth = whole / (10 * wants.count)
        let floors = wants.map { $0 > 0 ? tenth : min(tenth, whole / 100) }
        let rest = proportionalShares(whole - floors.reduce(0, +), wants)
        return zip(floors, rest).map { $0 + $1 }
    }

    /// Divides a connection limit. First each node with demand gets one connection, in the given `order`, until none is left.
    /// Further connections go in proportion to the unmet demand, and any surplus is divided equally.
    static func connectionShares(_ whole: Int, wants: [Int], order: [Int]) -> [Int] {
        var parts = wants.map { _ in 0 }
        var left = max(0, whole)
        for index in order where wants[index] > 0 && left > 0 {
            parts[index] = 1
            left -= 1
        }
        let more = proportionalShares(left, zip(wants, parts).map { Double(max(0, $0 - $1)) })
        for index in parts.indices {
            let used = min(more[index], wants[index] - parts[index])
            guard used > 0 else { continue }
            parts[index] += used
            left -= used
        }
        // All demand is now met, apart from rounding, so spread the remainder evenly.
        for (index, spare) in proportionalShares(left, wants.map { _ in 1 }).enumerated() { parts[index] += spare }
        return parts
    }
}
