package enum BatonVersion {
    package static let current = "0.3.0"
}
