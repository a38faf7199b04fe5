package import Primitives

/// A replica's stored grant of an epoch to a node. From then on the replica rejects all lower epochs (`protocol.md`,
/// 'What a replica keeps').
package struct Promise: Hashable, Sendable {
    package var epoch: UInt64
    package var owner: ReplicaID
    package var lease: Duration

    package init(epoch: UInt64, owner: ReplicaID, lease: Duration) {
        self.epoch = epoch
        self.owner = owner
        self.lease = lease
    }
}
