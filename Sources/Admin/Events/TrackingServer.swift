package import Configuration
internal import EventLoop
internal import EventStore
package import HTTP
internal import MailEvents
internal import Node
internal import Primitives
internal import Relay
internal import SMTP
internal import SQLiteDatabase
internal import Synchronization
internal import Tracking

/// The listener for pixels, links and unsubscribe pages (`tracking.listen`).
package final class TrackingServer: Sendable {
    private let server: ReloadableServer
    private let service: TrackingService

    /// Starts listening, if an address is configured.
    package init(_ configuration: Configuration, services: NodeServices) throws(HTTPServerError) {
        service = TrackingService(services, configuration.tracking)
        server = try ReloadableServer(
            "tracking.listen", on: configuration.tracking.listen, try TrackingServer.options(configuration.tracking),
            service)
    }

    /// Rereads the certificate and binds a changed address.
    package func prepareReload(_ configuration: Configuration) throws(HTTPServerError) -> PreparedChange {
        let settings = configuration.tracking
        let change = try server.prepare(settings.listen, try TrackingServer.options(settings))
        return PreparedChange(
            commit: { [service] in
                service.settings.withLock { $0 = settings }
                await change.commit()
            }, cancel: change.cancel)
    }

    package func stop() async { await server.stop() }

    private static func options(_ settings: Configuration.Tracking) throws(HTTPServerError) -> HTTPServer.Options {
        var options = HTTPServer.Options()
        guard settings.listen != nil else { return options }
        (options.maximumBody, options.wantsHeaders) = (8 << 10, true)
        options.connections = UInt32(Configuration.apiConnections)
        try options.readCertificate(settings.certificateFile, settings.privateKeyFile, "tracking")
        return options
    }
}

private final class TrackingService: HTTPService {
    /// A transparent GIF of one pixel.
    private static let pixel =
        Base64.decode(Array("R0lGODlhAQABAIAAAAAAAAAAACH5BAEAAAAALAAAAAABAAEAAAIBRAA7".utf8)) ?? []
    private static let headers = [
        (name: "Referrer-Policy", value: "no-referrer"),
        (name: "X-Robots-Tag", value: "noindex"),
        (
            name: "Content-Security-Policy",
            value: "default-src 'none'; style-src 'unsafe-inline'; form-action 'self'; frame-ancestors 'none'"
        ),
    ]

    let settings: Mutex<Configuration.Tracking>
    private let services: NodeServices
    /// Kept, so that a request does not wait for the node's loop.
    private let known = Mutex<EventServices?>(nil)
    private let limiter = Mutex(VisitLimiter())

    init(_ services: NodeServices, _ settings: Configuration.Tracking) {
        self.services = services
        self.settings = Mutex(settings)
    }

    func refusal(of head: HTTPRequest) -> HTTPResponse? { nil }

    func answer(_ request: HTTPRequest) async -> HTTPResponse {
        var response = await respond(to: request)
        response.headers += TrackingService.headers
        return response
    }

    private func respond(to request: HTTPRequest) async -> HTTPResponse {
        if known.withLock({ $0 == nil }), let events = await services.eventServices() { known.withLock { $0 = events } }
        // A new disk has no keys until the other nodes have sent them.
        guard let events = known.withLock({ $0 }), let keys = events.trackingKeys.keys, !keys.isEmpty else {
            return .text("Please try again in a minute.\n", status: 503)
        }
        // Redirects work without a majority, so a balancer must not use `/readyz` of the admin API for this listener.
        if request.path == "/healthz" { return .text("ok\n") }
        guard let token = keys.token(at: request.path) else { return .text("This link is not valid.\n", status: 404) }
        switch (token.kind, request.method) {
        case (.open, "GET"):
            record(.opened, token, request, in: events.log)
            return HTTPResponse(contentType: "image/gif", body: TrackingService.pixel)
        case (.click, "GET"):
            guard !settings.withLock({ $0.revoked.contains(token.user) }) else {
                return .text("This link has been disabled.\n", status: 404)
            }
            record(.clicked, token, request, in: events.log)
            var response = HTTPResponse.text("", status: 302)
            response.headers.append(("Location", token.detail))
            return response
        case (.unsubscribe, "GET"): return page(.question, token)
        case (.unsubscribe, "POST"): return await unsubscribe(token, request, events)
        default: return .text("Expected GET.\n", status: 405)
        }
    }

    /// Any POST but the page's "Undo" unsubscribes: receivers encode RFC 8058's body in several ways.
    private func unsubscribe(_ token: TrackingToken, _ request: HTTPRequest, _ events: EventServices) async
        -> HTTPResponse
    {
        let isUndo = request.body.elementsEqual(UnsubscribePage.undo.utf8)
        let subject = Unsubscription(user: token.user, list: token.detail, address: token.recipient)
        do throws(DatabaseError) {
            let isChange = try await events.unsubscriptions.find([subject]).isEmpty != isUndo
            let outcome = try await events.unsubscriptions.change(
                adding: isChange && !isUndo ? [(subject, Clock.wall())] : [],
                removing: isChange && isUndo ? [subject] : [])
            if isChange { record(isUndo ? .resubscribed : .unsubscribed, token, request, in: events.log) }
            return outcome == .done ? page(isUndo ? .resubscribed : .unsubscribed, token) : page(.unavailable, token)
        } catch {
            // The store logs its failure, and `status` shows it.
            return page(.unavailable, token)
        }
    }

    private func page(_ page: UnsubscribePage, _ token: TrackingToken) -> HTTPResponse {
        HTTPResponse(
            status: page == .unavailable ? 503 : 200, contentType: "text/html; charset=utf-8",
            body: Array(page.html(list: token.detail).utf8))
    }

    private func record(_ kind: MailEvent.Kind, _ token: TrackingToken, _ request: HTTPRequest, in log: EventLog) {
        let now = Clock.wall()
        guard !request.isHead, limiter.withLock({ $0.admits(token, onDay: now.milliseconds / 86_400_000) }) else {
            return
        }
        var event = MailEvent(
            kind, of: MessageFacts(token.message, user: token.user, flags: .partial), to: token.recipient, at: now,
            serial: .random(in: 0 ... .max))
        event.detail = token.detail
        event.userAgent = String(
            decoding: (request.header("User-Agent") ?? "").utf8.characterSafePrefix(300), as: UTF8.self)
        if token.kind != .unsubscribe { event.machine = Visitor(userAgent: event.userAgent).rawValue }
        if settings.withLock({ $0.storeAddresses }) {
            // The balancer appends the address that it saw.
            let forwarded = request.header("X-Forwarded-For")?.split(bytes: ",").last.flatMap {
                IPAddress(client: $0.trimmingScalars { $0 == " " })
            }
            event.client = (forwarded ?? IPAddress(client: request.client))?.description ?? ""
        }
        log.record(event)
        if event.isByPerson, let activity = ContactActivity(rawValue: kind.rawValue) {
            services.broadcasts?.activity.add(activity, by: token.recipient, key: token.user, at: now)
        }
    }
}
