internal import AdminTypes
internal import ClusterStatus
internal import FoundationEssentials
internal import HTTP
internal import NodeServices
internal import Primitives

extension AdminAPI {
    func salvagePlan(_ request: HTTPRequest) async -> SalvageAnswer {
        let status = await status(request)
        let stuck = status.journals.filter(\.hasLostMajority)
        let ids = Set(stuck.compactMap { ULID(text: $0.id).map { JournalID($0) } })
        let uncertain = await services.queue.undecidedMessages(in: ids)
        return SalvageAnswer(status, stuck: stuck, uncertain: uncertain.map(\.description))
    }

    func salvage(_ request: HTTPRequest) async throws(ServiceError) -> DoneAnswer {
        let asked: SalvageRequest = try request.json(like: #"{"lost": [{"node", "disk"}]}, as returned by GET"#)
        let plan = await salvagePlan(request)
        guard !plan.lost.isEmpty else {
            throw ServiceError("nothing to salvage: every journal has a majority of its copies", .conflict)
        }
        guard Set(plan.lost.map(\.disk)) == Set(asked.lost.map(\.disk)) else {
            throw ServiceError(
                "the set of missing copies has changed since the plan was made; review it again", .conflict)
        }
        let disks = asked.lost.compactMap { lost in
            ULID(text: lost.disk).map { ReplicaID(node: lost.node, disk: DiskID($0)) }
        }
        try await confirm(
            services.records.giveUp(disks),
            as: .init("without the disks of \(plan.lostNodes.joined(separator: ", "))"), request)
        return DoneAnswer(
            done: true,
            text: "recovered \(plan.messages) messages without \(plan.lostNodes.listed())",
            silent: plan.silent)
    }
}
