package enum BatonVersion {
    package static let current = "0.5.0"
}
