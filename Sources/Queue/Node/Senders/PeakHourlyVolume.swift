internal import Primitives

/// A sender's highest recent number of recipients in one hour: the cluster record `volume/SENDER`.
struct PeakHourlyVolume: Equatable {
    static let kind = "volume"
    /// Long enough to remember a monthly newsletter.
    static let peakRetention = Duration.days(40)
    static let minimumUnusualVolume = 1000

    static func key(_ sender: SenderScope) -> String { "\(kind)/\(sender.key)" }

    /// In Unix seconds: when the sender was first seen, and when it reached `peak`.
    private var firstSeenTime, peakTime: Int
    private(set) var peak: Int

    init(_ recipients: Int, at now: WallTime) {
        (firstSeenTime, peakTime, peak) = (now.unixSeconds, now.unixSeconds, recipients)
    }

    init?(_ value: [UInt8]) {
        let numbers = String(decoding: value, as: UTF8.self).split(bytes: " ").compactMap { UInt32($0) }
        guard numbers.count >= 3 else { return nil }
        (firstSeenTime, peakTime, peak) = (Int(numbers[0]), Int(numbers[1]), Int(numbers[2]))
    }

    var recordValue: [UInt8] { Array("\(firstSeenTime) \(peakTime) \(peak)".utf8) }

    /// Whether an hour's recipient count is unusually high. False on a sender's first day, when it has no history.
    func isExceeded(by recipients: Int, at now: WallTime) -> Bool {
        now.unixSeconds - firstSeenTime >= 86400 && recipients >= max(PeakHourlyVolume.minimumUnusualVolume, 5 * peak)
    }

    /// Records an hour's recipient count. A peak that is not exceeded within `peakRetention` is halved.
    mutating func add(hour recipients: Int, at now: WallTime) {
        guard recipients > peak || .seconds(now.unixSeconds - peakTime) > PeakHourlyVolume.peakRetention else { return }
        (peakTime, peak) = (now.unixSeconds, max(recipients, peak / 2))
    }
}
