internal import AdminTypes
internal import ClusterStatus
internal import FoundationEssentials
internal import NodeServices
internal import Primitives

extension AdminAPI {
    func salvagePlan(_ request: RoutedRequest) async -> SalvageAnswer {
        let status = await status(request)
        let stuck = status.journals.filter(\.hasLostMajority)
        let ids = Set(stuck.compactMap { ULID(text: $0.id).map { JournalID($0) } })
        let uncertain = await services.queue.messagesWithoutOutcome(in: ids)
        return SalvageAnswer(status, stuck: stuck, uncertain: uncertain.map(\.description))
    }

    func salvage(_ request: RoutedRequest, _ body: SalvageRequest) async throws(ServiceError) -> DoneAnswer {
        let plan = await salvagePlan(request)
        guard !plan.lost.isEmpty else {
            throw ServiceError("nothing to salvage: every journal has a majority of its copies", .conflict)
        }
        guard Set(plan.lost.map(\.disk)) == Set(body.lost.map(\.disk)) else {
            throw ServiceError(
                "the set of missing copies has changed since the plan was made; review it again", .conflict)
        }
        let disks = body.lost.compactMap { lost in
            ULID(text: lost.disk).map { ReplicaID(node: lost.node, disk: DiskID($0)) }
        }
        try await auditAndRequireMajority(
            services.records.declareDisksLost(disks),
            as: .init("without the disks of \(plan.lostNodes.joined(separator: ", "))"), request)
        return DoneAnswer(
            done: true,
            text: "recovered \(plan.messages) messages without \(plan.lostNodes.joinedAsList())",
            silent: plan.silent)
    }
}
