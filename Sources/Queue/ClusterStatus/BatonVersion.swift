package enum BatonVersion {
    package static let current = "0.6.0"
}
