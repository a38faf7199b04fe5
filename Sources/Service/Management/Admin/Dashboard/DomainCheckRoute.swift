internal import AdminTypes
internal import Configuration
internal import DNS
internal import NodeServices
internal import Primitives
internal import SMTP
internal import SenderDomains

extension AdminAPI {
    func checkDomain(_ request: RoutedRequest) async throws(ServiceError) -> DomainCheckAnswer {
        guard let domain = asciiDomain(request.pathParameter), isDomainName(domain), domain.contains(bytes: ".") else {
            throw ServiceError("expected a domain such as example.net, got \(request.pathParameter)")
        }
        let sending = try await self.sendingSetup(request, [.domain: domain])
        let settings = DNSSettings(servers: services.process.currentConfiguration.dns.settings.servers)
        do {
            // A new resolver has no cache, so a record that was just published is found.
            return try await DNSResolver.withTemporaryResolver(settings) { resolver, _ in
                var check = DomainCheck(
                    domain, sending,
                    lookUp: { (name, type) async throws(DNSError) in try await resolver.lookUp(name, type) })
                await check.checkAuthentication()
                return check.answer
            }
        } catch {
            throw ServiceError("cannot query the DNS for \(domain): \(error)", .unavailable)
        }
    }
}
