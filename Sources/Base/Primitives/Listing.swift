extension [String] {
    /// Joins names as in `a, b and c`.
    package func joinedAsList(_ conjunction: String = "and") -> String {
        guard let last, count > 1 else { return first ?? "" }
        return dropLast().joined(separator: ", ") + " \(conjunction) " + last
    }
}
