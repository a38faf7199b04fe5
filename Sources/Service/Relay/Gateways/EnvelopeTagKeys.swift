internal import Cluster
internal import EventLoop
internal import Feedback
internal import FeedbackRecording
internal import Node
internal import Primitives
internal import SMTP

/// Keeps each key of tagged senders in the cluster's records for as long as its tags are valid, so that bounces survive a change
/// of the secret. The secret cannot be derived from the key.
enum EnvelopeTagKeys {
    private static let recordKeyPrefix = "tag-key/"

    /// The tag of a valid report address.
    static func tag(in address: Address, on host: NodeHost) -> EnvelopeTags.Tag? {
        let now = Clock.now()
        let keys = host.withNode { $0.records(prefix: recordKeyPrefix, at: now) }.map(\.value)
        guard
            case .valid(let tag)? = host.feedbackRecorder?.envelopeTags?.verify(address, formerKeys: keys, at: now.wall)
        else {
            return nil
        }
        return tag
    }

    /// Runs on the loop until the node stops.
    static func keepSigningKeyStored(for recorder: FeedbackRecorder, on host: NodeHost) async {
        repeat {
            guard let key = recorder.envelopeTags?.signingKey else { continue }
            let now = Clock.now()
            let records = host.withNode { $0.records(prefix: recordKeyPrefix, at: now) }
            let needed = now.wall + EnvelopeTags.lifetime
            guard !records.contains(where: { $0.value == key && $0.expiry ?? needed >= needed }) else { continue }
            let name = recordKeyPrefix + hexadecimal(Array(SHA256.hash(key).prefix(8)))
            // The next round repeats a write that failed, and `status` reports full records.
            _ = await host.writeRecord(within: .seconds(1)) {
                .record($0, key: name, value: key, expiry: needed + .days(1))
            }
        } while await host.sleepWhileRunning(.milliseconds(500))
    }
}
