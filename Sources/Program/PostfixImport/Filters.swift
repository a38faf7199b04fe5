/// Milters and content filters, which may stop any message.
extension Converter {
    /// Whether a service in master.cf overrides `content_filter`, as one must to take filtered mail back.
    var overridesContentFilter: Bool { services.flatMap(\.overrides).contains { $0.name == "content_filter" } }

    /// Baton has no filters, so the operator must decide whether mail may leave without them.
    func stopMailThatFiltersMayStop(isOpenDKIM: (_ socket: String) -> Bool) throws(ImportFailure) {
        func mayStopMail(_ milters: String) -> Bool {
            // A milter with settings of its own has the form `{ socket, name=value }`.
            !milters.postfixListItems.compactMap(\.withoutBraces.postfixListItems.first).allSatisfy(isOpenDKIM)
        }
        func mayStopMail(_ name: String, _ value: String) -> Bool {
            switch name {
            case "content_filter": overridesContentFilter && !value.isEmpty
            case "smtpd_proxy_filter": !value.isEmpty
            case "smtpd_milter_maps":
                value.postfixListItems.map { table(named: $0, in: name) }.contains { table in
                    !table.wasFullyRead || table.entries.contains { $0.action != "DISABLE" && mayStopMail($0.value) }
                }
            default: mayStopMail(value)
            }
        }
        for name in ["content_filter", "smtpd_proxy_filter", "smtpd_milter_maps", "smtpd_milters", "non_smtpd_milters"]
        {
            if mayStopMail(name, mainParameters.untrackedValue(name)) { stopAllMail(because: name) }
            for service in services where service.overrides.contains(where: { $0.name == name }) {
                if mayStopMail(name, try parameters(of: service).untrackedValue(name)) {
                    stopAllMail(because: "\(service.name)/\(service.type)/\(name)")
                }
            }
        }
    }
}
