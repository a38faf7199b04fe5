package import Routing

/// Tests name an upstream by its position in their configuration.
extension UpstreamID: ExpressibleByIntegerLiteral {
    package init(integerLiteral number: Int) { self.init(number: number) }
}
