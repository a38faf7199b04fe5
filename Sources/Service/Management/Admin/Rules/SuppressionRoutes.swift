internal import NodeServices
internal import QueueControl

extension AdminAPI {
    func listSuppressions(_ request: RoutedRequest, _ parameters: Query<SuppressionsParameter>)
        async throws(ServiceError) -> SuppressionsAnswer
    {
        let now = await services.state.time()
        var filter = SuppressionFilter(now: now)
        var (after, isCounted) = ("", true)
        for (name, value) in try parameters.validated() {
            switch name {
            case .match: filter.addPattern(value)
            case .cause: filter.causes.append(try SuppressionService.parseCause(value))
            case .olderThan:
                guard let age = Duration(text: value) else {
                    throw ServiceError("olderThan: expected a duration such as 60d, got \(value)")
                }
                filter.minimumAges.append(age)
            case .after: after = value.lowercased()
            case .count:
                guard let flag = Bool(value) else { throw ServiceError("count: expected true or false, got \(value)") }
                isCounted = flag
            case .limit: break
            }
        }
        return try await suppressions(request).list(
            filter, after: after, limit: request.limit(otherwise: 100), isCounted: isCounted)
    }
}
