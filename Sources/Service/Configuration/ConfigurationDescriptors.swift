internal import Platform
internal import Routing

extension Configuration {
    /// The maximum number of connections to the sending API, and to the tracking listener.
    package static let maximumAPIConnections = 2000

    /// File descriptors reserved for upstreams, journals, peers and HTTP connections.
    package var reservedDescriptorCount: Int {
        upstreams.reduce(500 + [api.listen, tracking.listen].count { $0 != nil } * Configuration.maximumAPIConnections)
        {
            $0 + $1.maximumConnections
        }
    }

    /// How many SMTP clients the remaining descriptors allow.
    package var smtpClientCapacity: Int { max(100, FileDescriptors.limit - reservedDescriptorCount) }
}
