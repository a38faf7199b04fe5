/// The messages that wait for something other than their retry time, and the lifetimes that limit all waiting.
struct Waits: Sendable {
    var stalled: StalledMessages
    var destinations = Destinations()
    var upstreams = UpstreamWaits()
    var review = QueueReview()
    var lifetimes: Lifetimes
}
