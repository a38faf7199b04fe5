internal import FoundationEssentials
package import HTTP
package import NodeServices

extension Endpoints {
    package static let storedMessage = QueryEndpoint<BackupMessage>
        .get("queue/{id}/stored", .operate, "a message's options, list, tags and labels, for `queue export`")
    package static let storedMessages = Endpoint<Query<StoredMessagesParameter>, BackupMessagePage>
        .get(
            "queue/stored", .operate,
            "up to 100 messages with their content, for `queue export`; only those of which this node has a copy",
            unlisted: [.by, .ticket])
    package static let beginBackup = Endpoint<BackupRequest, BeginBackupAnswer>
        .post(
            "backup", .administer, "the start of `backup`: checks that all data is reachable, and returns `manifest`",
            audit: "backup")
    package static let backupPart = Endpoint<Query<BackupParameter>, HTTPResponse>
        .get(
            "backup/{part}", .administer, "one page of a node's data; also takes a position in the part",
            unlisted: [.after, .through, .ids, .day, .journals])
    package static let beginRestore = Endpoint<RestoreRequest, BeginRestoreAnswer>
        .post("restore", .administer, "the start of `restore`", audit: "restore", dryRun: .supported)
        .acceptingNestedFields([])
    package static let restorePart = Endpoint<RestorePartRequest, RestorePartAnswer>
        .post("restore/parts", .administer, "one part of a backup file; not audited", audit: "restore")
    package static let finishRestore = Endpoint<RestoreRequest, DoneAnswer>
        .post("restore/finish", .administer, "the end of `restore`", audit: "restore")
        .acceptingNestedFields([])
}

extension BackupRequest: EndpointRequest {
    package static let fields = BodyField.all(in: Self())

    package init(body: JSONBody) throws(ServiceError) {
        self = try body.decode(like: #"{"queue": true}"#)
    }
}

extension RestoreRequest: EndpointRequest {
    package static let fields = BodyField.all(
        in: Self(BackupManifest(id: "", cluster: "", created: "", nodes: [], gaps: [])))

    package init(body: JSONBody) throws(ServiceError) {
        self = try body.decode(like: #"{"manifest": {…}}, as baton backup --json prints it"#)
    }
}

extension RestorePartRequest: EndpointRequest {
    package static let fields = BodyField.all(in: Self(backup: "", kind: .records, day: nil, body: Data()))

    package init(body: JSONBody) throws(ServiceError) {
        self = try body.decode(like: #"{"backup": ID, "kind": "store", "body": BASE64}"#)
    }
}

package enum StoredMessagesParameter: String, QueryParameter { case ids, by, ticket }

package enum BackupParameter: String, QueryParameter { case node, after, through, ids, day, journals }
