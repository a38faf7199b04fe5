internal import EventLoop
import Primitives
import Routing

extension Configuration {
    private static let weekdayNames = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"]

    /// Reads a route's delivery window, such as `hours: "08:00-20:00", days: "mon-fri", timeZone: "Europe/Berlin"`.
    func readDeliveryWindow(_ section: ConfigurationSection) -> DeliveryWindow? {
        let keys = ["hours", "days", "timeZone"]
        guard keys.contains(where: { section.value($0) != nil }) else { return nil }
        let hours = section.string("hours") ?? "00:00-24:00"
        let times = hours.split(separator: "-").map { Configuration.minuteOfDay(String($0)) }
        guard times.count == 2, let opens = times[0], let closes = times[1] else {
            section.addError("hours", "expected a time range such as \"08:00-20:00\", got \"\(hours)\"")
            return nil
        }
        var days: Set<Int> = []
        for item in section.strings("days") ?? [] {
            guard let found = Configuration.weekdays(item.text) else {
                section.report.addError(
                    item.path, item.value.position, "expected days such as \"mon-fri\" or \"sat\", got \"\(item.text)\""
                )
                continue
            }
            days.formUnion(found)
        }
        if section.value("days") == nil { days = Set(0..<7) }
        if case .array(let items)? = section.value("days")?.kind, items.isEmpty {
            section.addError("days", "expected at least one day, got none; omit the key for every day")
        }
        let zone = section.string("timeZone") ?? "UTC"
        guard let offsets = TimeZoneFile.offsets(of: zone, from: Clock.wall()) else {
            section.addError(
                "timeZone",
                "no time zone is named \"\(zone)\" on this machine: expected a name such as \"Europe/Berlin\"")
            return nil
        }
        guard !days.isEmpty else { return nil }
        return DeliveryWindow(opens: opens % 1440, closes: closes % 1440, days: days, offsets: offsets)
    }

    private static func minuteOfDay(_ text: String) -> Int? {
        let parts = text.split(separator: ":").map { Int($0) }
        guard parts.count == 2, let hour = parts[0], let minute = parts[1], (0...59).contains(minute),
            (0...24).contains(hour), hour * 60 + minute <= 1440
        else { return nil }
        return hour * 60 + minute
    }

    /// Parses `mon-fri`, `sat` or `fri-mon` into weekday numbers, with 0 for Sunday.
    private static func weekdays(_ text: String) -> Set<Int>? {
        let ends = text.lowercased().split(separator: "-").map { weekdayNames.firstIndex(of: String($0)) }
        guard (1...2).contains(ends.count), let first = ends[0], let last = ends[ends.count - 1] else { return nil }
        return Set((first...(last < first ? last + 7 : last)).map { $0 % 7 })
    }
}
