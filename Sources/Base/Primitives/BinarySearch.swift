extension RandomAccessCollection where Index == Int {
    /// The index of the first element that satisfies the predicate, or `endIndex`, found by binary search.
    /// All elements that satisfy it must come after those that do not.
    @inlinable public func partitioningIndex(where isInSecondPart: (Element) -> Bool) -> Int {
        var (low, high) = (startIndex, endIndex)
        while low < high {
            let middle = low + (high - low) / 2
            if isInSecondPart(self[middle]) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}
