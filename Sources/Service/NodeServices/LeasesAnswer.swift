extension Endpoints {
    package static let leases = QueryEndpoint<LeasesAnswer>.get("leases", .read, "baton leases")
}

/// `GET /api/v1/leases`: the owner of each journal.
package struct LeasesAnswer: Codable, Hashable, Sendable {
    package struct Lease: Codable, Hashable, Sendable {
        package var journal: String
        package var epoch: UInt64
        /// The node that owns the journal; nil while there is none.
        package var owner: String?
        package var state: String
        /// The time left on the lease; nil if it never ends (a journal with one copy), or the owner did not respond.
        package var leaseSeconds: Double?
        package var members: [String]
        package var unfinished: Int

        package init(
            journal: String, epoch: UInt64, owner: String?, state: String, leaseSeconds: Double?, members: [String],
            unfinished: Int
        ) {
            (self.journal, self.epoch, self.owner, self.state) = (journal, epoch, owner, state)
            (self.leaseSeconds, self.members, self.unfinished) = (leaseSeconds, members, unfinished)
        }
    }

    package var time: String
    package var from: String
    package var leases: [Lease]
    package var silent: [String]

    package init(time: String, from: String, leases: [Lease], silent: [String]) {
        (self.time, self.from, self.leases, self.silent) = (time, from, leases, silent)
    }
}
