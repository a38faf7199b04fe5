/// What keeps queued messages waiting, and for how long at most.
struct Waits: Sendable {
    var stalled: StalledMessages
    var destinations = Destinations()
    var upstreams = UpstreamWaits()
    var review = QueueReview()
    var lifetimes: Lifetimes
}
