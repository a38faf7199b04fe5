internal import HTTP
package import NodeServices

extension Endpoints {
    package static let keys = QueryEndpoint<KeysAnswer>.get("keys", .read, "baton key list")
    package static let addKey = Endpoint<CredentialRequest, SavedCredential>
        .post("keys", .administer, audit: "key add", needsMajority: true)
        .acceptingFields(
            .name, .senders, .messagesPerHour, .recipientsPerHour, .priority, .tracking, .networks, .expires, .replace,
            .smtp, .bounceMail, .key, .ses, .accessKeyId)
    package static let rotateKey = Endpoint<CredentialRequest, SavedCredential>
        .post("keys/rotate", .administer, audit: "key rotate", needsMajority: true)
        .acceptingFields(.name, .keep, .finish, .expires, .key, .ses, .accessKeyId)
    package static let removeKey = Endpoint<CredentialRequest, RemovedCredential>
        .post("keys/remove", .administer, audit: "key remove")
        .acceptingFields(.name, .hold)
    package static let users = QueryEndpoint<UsersAnswer>.get("users", .read, "baton user list")
    package static let addUser = Endpoint<CredentialRequest, SavedCredential>
        .post("users", .administer, audit: "user add", needsMajority: true)
        .acceptingFields(
            .name, .senders, .messagesPerHour, .recipientsPerHour, .priority, .tracking, .networks, .expires, .replace,
            .maximumMessageSize, .providerHeaders, .password, .newPassword)
    package static let rotateUser = Endpoint<CredentialRequest, SavedCredential>
        .post("users/rotate", .administer, audit: "user rotate", needsMajority: true)
        .acceptingFields(.name, .keep, .finish, .expires, .password)
    package static let removeUser = Endpoint<CredentialRequest, RemovedCredential>
        .post("users/remove", .administer, audit: "user remove")
        .acceptingFields(.name, .hold)
    package static let domains = QueryEndpoint<DomainsAnswer>.get("domains", .read, "baton domain list")
    package static let addDomain = Endpoint<DomainRequest, DomainsAnswer.Domain>
        .post("domains", .administer, audit: "domain add", needsMajority: true)
    package static let rotateDomain = Endpoint<DomainRequest, DomainsAnswer.Domain>
        .post("domains/{name}/rotate", .administer, audit: "domain rotate", needsMajority: true)
        .acceptingFields(.subdomains, .selector, .key)
    package static let activateDomain = Endpoint<Attribution, DoneAnswer>
        .post("domains/{name}/activate", .administer, audit: "domain activate", needsMajority: true)
    package static let removeDomain = Endpoint<Attribution, DoneAnswer>
        .post("domains/{name}/remove", .administer, audit: "domain remove")
    package static let queuedMailOfKey = Endpoint<Query<KeyMailParameter>, [String]>.peerOnly("GET", "key-mail")
}

extension CredentialRequest: MultiEndpointRequest {
    package static let fields = BodyField.all(in: Self(""))

    package init(body: JSONBody) throws(ServiceError) {
        self = try body.decode(like: #"{"name": "shop", "senders": ["shop@example.com"]}"#)
    }
}

extension DomainRequest: MultiEndpointRequest {
    package static let fields = BodyField.all(in: Self())

    package init(body: JSONBody) throws(ServiceError) {
        self = body.isEmpty ? Self() : try body.decode(like: #"{"name": "example.com", "subdomains": true}"#)
    }
}

package enum KeyMailParameter: String, QueryParameter { case user, senderDomain, batch, sent, limit }
