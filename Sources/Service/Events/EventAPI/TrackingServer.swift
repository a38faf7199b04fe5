package import Campaigns
package import Configuration
internal import EventLoop
internal import EventStore
package import HTTP
internal import MailEvents
internal import Node
package import NodeServices
internal import Primitives
internal import Relay
internal import SMTP
internal import SQLiteDatabase
internal import Suppressions
internal import Synchronization
internal import Tracking

/// The listener for pixels, links and unsubscribe pages (`tracking.listen`).
package final class TrackingServer: Sendable {
    package let clients = HTTPClientTracker(listenerName: "tracking.listen")
    package let server: ReloadableServer
    private let service: TrackingService

    /// Starts listening, if an address is configured.
    package init(_ configuration: Configuration, broadcasts: BroadcastHost, services: NodeServices)
        throws(HTTPServerError)
    {
        service = TrackingService(services, broadcasts, configuration.tracking, clients)
        server = try ReloadableServer(
            clients, on: configuration.tracking.listen, try TrackingServer.options(configuration),
            QuarantineGuard(service, services.state.quarantine, serviceName: "tracking"))
    }

    /// Rereads the certificate and binds a changed address.
    package func prepareReload(_ configuration: Configuration) throws(HTTPServerError) -> PreparedChange {
        let settings = configuration.tracking
        let change = try server.prepareReload(settings.listen, try TrackingServer.options(configuration))
        return PreparedChange(
            commit: { [service] in
                service.settings.withLock { $0 = settings }
                await change.commit()
            }, cancel: change.cancel)
    }

    package func stop() async { await server.stop() }

    private static func options(_ configuration: Configuration) throws(HTTPServerError) -> HTTPServer.Options {
        let settings = configuration.tracking
        var options = HTTPServer.Options()
        options.trustedProxies = configuration.trustedProxies
        guard settings.listen != nil else { return options }
        (options.maximumBody, options.wantsHeaders) = (8 << 10, true)
        options.maximumConnections = UInt32(Configuration.maximumAPIConnections)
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

    private static var tryLaterResponse: HTTPResponse { .text("Please try again in a minute.\n", status: 503) }

    let settings: Mutex<Configuration.Tracking>
    private let services: NodeServices
    private let broadcasts: BroadcastHost
    private let clients: HTTPClientTracker
    /// Cached, so that a request does not wait for the node's event loop.
    private let cachedEventServices = Mutex<EventServices?>(nil)
    private let limiter = Mutex(VisitLimiter())

    init(
        _ services: NodeServices, _ broadcasts: BroadcastHost, _ settings: Configuration.Tracking,
        _ clients: HTTPClientTracker
    ) {
        (self.services, self.broadcasts, self.clients) = (services, broadcasts, clients)
        self.settings = Mutex(settings)
    }

    func refusal(of head: HTTPRequest) -> HTTPResponse? { nil }

    func answer(_ request: HTTPRequest) async -> HTTPResponse {
        var response = await respond(to: request)
        response.headers += TrackingService.headers
        return response
    }

    private func respond(to request: HTTPRequest) async -> HTTPResponse {
        if cachedEventServices.withLock({ $0 == nil }) {
            let events = await services.state.eventServices()
            cachedEventServices.withLock { $0 = events }
        }
        // A node with a new disk has no tracking keys until it has replicated them from the other nodes.
        guard let events = cachedEventServices.withLock({ $0 }), let keys = events.trackingKeys.keys, !keys.isEmpty
        else {
            return TrackingService.tryLaterResponse
        }
        // Balancers must check this instead of the admin API's `/readyz`, because redirects work even without a majority.
        if request.path == "/healthz" {
            if events.trackingKeys.isFetching { return TrackingService.tryLaterResponse }
            return clients.isDraining ? .readiness("draining\n", status: 404) : .readiness("ok\n", status: 200)
        }
        guard let token = keys.token(at: request.path) else {
            return events.trackingKeys.hasAllKeys || !keys.lacksKey(for: request.path)
                ? .text("This link is not valid.\n", status: 404) : TrackingService.tryLaterResponse
        }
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
            response.headers.append(("Location", token.linkOrListName))
            return response
        case (.unsubscribe, "GET"): return await page(.confirmationPrompt, token, request)
        case (.unsubscribe, "POST"): return await unsubscribe(token, request, events)
        default: return .text("Expected GET.\n", status: 405)
        }
    }

    private func unsubscribe(_ link: TrackingToken, _ request: HTTPRequest, _ events: EventServices) async
        -> HTTPResponse
    {
        let (isUndo, isForAll) = UnsubscribePage.choice(in: request.body)
        var token = link
        if isForAll { token.linkOrListName = MailingList.wildcardName }
        let subject = Unsubscription(user: token.user, list: token.linkOrListName, address: token.recipient)
        do throws(DatabaseError) {
            let isCurrent = await services.catchUpStore()
            let since = try await events.unsubscriptions.find([subject])[subject]
            if isCurrent, since?.origin == .complaint { return await page(.complained, token, request) }
            // Refuse to resubscribe while this node's store is stale, because it may be missing a complaint.
            if isUndo, !isCurrent { return await page(.unavailable, token, request) }
            let optOut = OptOut(.recipient, at: Clock.wall()).merged(since)
            let isChange = isUndo ? since != nil : optOut != since
            let mustWrite = isChange || !isCurrent
            let outcome = try await events.unsubscriptions.change(
                adding: mustWrite && !isUndo ? [(subject, optOut)] : [],
                removing: mustWrite && isUndo ? [subject] : [])
            if isChange { record(isUndo ? .resubscribed : .unsubscribed, token, request, in: events.log) }
            guard outcome == .done, isUndo else {
                return await page(outcome == .done ? .unsubscribed : .unavailable, token, request)
            }
            // The list's mail resumes only if the recipient is unsubscribed neither from that list nor from all lists.
            token.linkOrListName = isForAll ? link.linkOrListName : MailingList.wildcardName
            let other = Unsubscription(user: token.user, list: token.linkOrListName, address: token.recipient)
            guard let remaining = try await events.unsubscriptions.find([other])[other] else {
                return await page(.resubscribed, link, request)
            }
            return await page(remaining.origin == .complaint ? .complained : .unsubscribed, token, request)
        } catch {
            // The store logs its failure, and `status` shows it.
            return await page(.unavailable, token, request)
        }
    }

    private func page(_ page: UnsubscribePage, _ token: TrackingToken, _ request: HTTPRequest) async -> HTTPResponse {
        // The page must work even if the store fails, which `status` shows.
        let title = (try? await services.title(ofList: token.linkOrListName, key: token.user)) ?? token.linkOrListName
        let html = page.html(
            title: token.linkOrListName == MailingList.wildcardName ? nil : title, sender: token.senderDisplayName,
            languages: request.header("Accept-Language") ?? "")
        var response = HTTPResponse(
            status: page == .unavailable ? 503 : 200, contentType: "text/html; charset=utf-8", body: Array(html.utf8))
        response.headers.append(("Vary", "Accept-Language"))
        return response
    }

    private func record(_ kind: MailEvent.Kind, _ token: TrackingToken, _ request: HTTPRequest, in log: EventLog) {
        let now = Clock.wall()
        guard !request.isHead, limiter.withLock({ $0.admits(token, onDay: now.milliseconds / 86_400_000) }) else {
            return
        }
        var event = MailEvent(
            kind, of: MessageFacts(token.message, user: token.user, flags: .partial), to: token.recipient, at: now,
            serial: .random(in: 0 ... .max))
        event.linkOrListName = token.linkOrListName
        event.userAgent = String(
            decoding: (request.header("User-Agent") ?? "").utf8.characterSafePrefix(300), as: UTF8.self)
        if token.kind != .unsubscribe { event.botKind = VisitorKind(userAgent: event.userAgent).rawValue }
        if settings.withLock({ $0.storeAddresses }) {
            // Without `http.trustedProxies`, treat any peer as a load balancer and use the last `X-Forwarded-For` address.
            let trustsAnyPeer = services.process.currentConfiguration.trustedProxies.isEmpty
            let forwarded = request.header("X-Forwarded-For")?.split(bytes: ",").last.flatMap {
                trustsAnyPeer ? IPAddress(client: $0.trimmingScalars { $0 == " " }) : nil
            }
            event.visitorAddress = (forwarded ?? IPAddress(client: request.clientAddress))?.description ?? ""
        }
        log.record(event)
        if event.isByPerson { broadcasts.recordActivity(kind, by: token.recipient, key: token.user, at: now) }
    }
}
