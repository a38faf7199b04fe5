internal import Primitives

/// A sender's highest recent number of recipients in one hour: the cluster record `volume/SENDER`.
struct UsualVolume: Equatable {
    static let kind = "volume"
    /// Long enough to remember a monthly newsletter.
    static let peakRetention = Duration.days(40)
    static let minimumUnusualVolume = 1000

    static func key(_ sender: SenderScope) -> String { "\(kind)/\(sender.key)" }

    /// In Unix seconds: when the sender was first seen, and when it reached `peak`.
    private var since, peakTime: Int
    private(set) var peak: Int

    init(_ recipients: Int, at now: WallTime) {
        (since, peakTime, peak) = (now.unixSeconds, now.unixSeconds, recipients)
    }

    init?(_ value: [UInt8]) {
        let numbers = String(decoding: value, as: UTF8.self).split(bytes: " ").compactMap { UInt32($0) }
        guard numbers.count >= 3 else { return nil }
        (since, peakTime, peak) = (Int(numbers[0]), Int(numbers[1]), Int(numbers[2]))
    }

    var value: [UInt8] { Array("\(since) \(peakTime) \(peak)".utf8) }

    /// Whether an hour's recipient count is unusually high. False on a sender's first day, when it has no history.
    func isExceeded(by recipients: Int, at now: WallTime) -> Bool {
        now.unixSeconds - since >= 86400 && recipients >= max(UsualVolume.minimumUnusualVolume, 5 * peak)
    }

    /// Records an hour's recipient count. A peak that is not exceeded within `peakRetention` is halved.
    mutating func add(hour recipients: Int, at now: WallTime) {
        guard recipients > peak || .seconds(now.unixSeconds - peakTime) > UsualVolume.peakRetention else { return }
        (peakTime, peak) = (now.unixSeconds, max(recipients, peak / 2))
    }
}
