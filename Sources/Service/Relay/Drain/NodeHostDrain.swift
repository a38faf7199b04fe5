internal import EventLoop
internal import HTTP
internal import Node
internal import Primitives
internal import SMTPServer

extension NodeHost {
    /// Nil unless a drain is waiting for clients.
    var drainProgress: DrainProgress? {
        guard case .waitingForClients(let schedule) = drainState.phase, let smtpServer else { return nil }
        let (time, limit) = (schedule.balancerNoticedAt ?? schedule.startedAt, DrainProgress.maximumClients)
        let smtp = smtpServer.busySessions(openedBy: time, limit: limit)
        var busy = smtp.first.map {
            DrainProgress.Client(listener: $0.listener, address: $0.client, user: $0.user, sent: $0.messageCount)
        }
        var count = smtp.count
        for listener in drainState.httpListeners {
            let clients = listener.all.filter { $0.openedAt <= time }
            count += clients.count
            busy += clients.sorted { $0.openedAt < $1.openedAt }.prefix(limit - busy.count).map {
                DrainProgress.Client(
                    listener: listener.listenerName, address: $0.address, user: "", sent: $0.requestCount)
            }
        }
        let left = max(.zero, schedule.clientDeadline - Clock.instant())
        return DrainProgress(
            awaitsBalancer: schedule.balancerNoticedAt == nil, secondsLeft: Int(left.inSeconds.rounded(.up)),
            connections: count,
            busy: busy)
    }
}
