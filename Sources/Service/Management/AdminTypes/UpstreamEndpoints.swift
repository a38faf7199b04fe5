internal import HTTP
package import Node
package import NodeServices

extension Endpoints {
    package static let upstreams = QueryEndpoint<UpstreamsAnswer>.get("upstreams", .read, "baton upstreams list")
    package static let explainRoute = Endpoint<Query<RouteParameter>, RouteExplanationAnswer>
        .get(
            "upstreams/explain", .read, "baton upstreams explain")
    package static let upstream = QueryEndpoint<UpstreamStatus>.get("upstreams/{name}", .read, "baton upstreams show")
    package static let trust = Endpoint<Query<TrustParameter>, TrustAnswer>
        .get("upstreams/{name}/trust", .read, "baton upstreams show --at")
    package static let resetAllTrust = Endpoint<Attribution, [TrustAnswer]>
        .post("upstreams/reset", .operate, "baton upstreams reset --all", audit: "upstreams reset")
    package static let resetTrust = Endpoint<Attribution, [TrustAnswer]>
        .post("upstreams/{name}/reset", .operate, audit: "upstreams reset")
    package static let enableUpstream = Endpoint<Attribution, UpstreamsAnswer>
        .post("upstreams/{name}/enable", .operate, audit: "upstreams enable")
    package static let disableUpstream = Endpoint<Attribution, UpstreamsAnswer>
        .post("upstreams/{name}/disable", .operate, audit: "upstreams disable")
}

package enum RouteParameter: String, QueryParameter { case to, from, user, client, size, header }

package enum TrustParameter: String, QueryParameter { case at }
