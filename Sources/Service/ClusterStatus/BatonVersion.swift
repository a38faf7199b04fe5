/// The version that `baton version`, the API and the metrics give.
package enum BatonVersion {
    package static let current = "0.3.0"
}
