package enum BatonVersion {
    package static let current = "0.4.0"
}
