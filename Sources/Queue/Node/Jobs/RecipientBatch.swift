internal import SMTP

/// The recipients of a job that fit its next transaction, if not all do.
struct RecipientBatch {
    let recipients: [UInt32]
    /// The most recipients that a transaction may have.
    let limit: Int

    /// Nil if all fit.
    init?(firstOf job: Job, _ message: borrowing Message, limit: Int, domainLimit: Int?) {
        // The upstream's limit may have risen since the job's reservation.
        let (all, limit) = (job.recipients, min(limit, Int(job.reservedRecipientCount)))
        guard all.count > limit || domainLimit != nil else { return nil }
        var first = Array(all.prefix(limit))
        if let domainLimit {
            var domains: Set<String> = []
            first = first.filter { recipient in
                let domain = message.recipients[Int(recipient)].address.domainKey
                if domains.count < domainLimit { domains.insert(domain) }
                return domains.contains(domain)
            }
            guard first.count < all.count else { return nil }
        }
        recipients = first
        self.limit = limit
    }
}

extension Message {
    /// One group per domain, in order of first appearance.
    func groupedByDomain(_ chosen: [UInt32]) -> [[UInt32]] {
        var groups: [[UInt32]] = []
        var indices: [String: Int] = [:]
        for recipient in chosen {
            let domain = recipients[Int(recipient)].address.domainKey
            if let known = indices[domain] {
                groups[known].append(recipient)
            } else {
                indices[domain] = groups.count
                groups.append([recipient])
            }
        }
        return groups
    }
}
