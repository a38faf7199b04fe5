package import Primitives

/// The tag that identifies a broadcast's messages in the event log and the history.
package func broadcastTag(of id: ULID) -> String { "broadcast-\(id)" }
