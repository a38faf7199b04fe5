package import Primitives

/// All commands that Baton can send. None changes a mailbox: `EXAMINE` and `BODY.PEEK` leave even `\Recent` and `\Seen` as they
/// are (RFC 3501 §6.3.2, §6.4.5).
package enum IMAPCommand: Sendable {
    case logIn(user: String, password: String)
    /// With the client's response in base64.
    case authenticateWithXOAuth2(String)
    case list
    case examine(IMAPFolder)
    /// The result includes the newest message, even if its UID is lower (RFC 3501 §6.4.8).
    case searchFrom(uid: UInt32)
    case searchSince(WallTime)
    case fetchHeaders([UInt32])
    case fetchMessage(UInt32)
    case logOut

    package static let maximumHeadersPerFetch = 50
    private static let headerLimit = 64 << 10
    /// A report has the status and the returned header before the returned body.
    private static let messageLimit = 512 << 10

    /// The command without its tag and line ends. Each line after the first must wait for a continuation response.
    package var lines: [[UInt8]] {
        switch self {
        case .logIn(let user, let password): Self.lines("LOGIN", Array(user.utf8), Array(password.utf8))
        // The empty line answers the challenge that explains a rejected token.
        case .authenticateWithXOAuth2(let response): Self.lines("AUTHENTICATE XOAUTH2") + [Array(response.utf8), []]
        case .list: Self.lines(#"LIST "" "*""#)
        case .examine(let folder): Self.lines("EXAMINE", folder.encodedName)
        case .searchFrom(let uid): Self.lines("UID SEARCH UID \(uid):*")
        case .searchSince(let time):
            Self.lines("UID SEARCH SINCE \(time.civil.day)-\(time.civil.monthName)-\(time.civil.year)")
        case .fetchHeaders(let uids):
            Self.lines(
                "UID FETCH \(uids.map { "\($0)" }.joined(separator: ",")) (INTERNALDATE BODY.PEEK[HEADER]<0.\(Self.headerLimit)>)"
            )
        case .fetchMessage(let uid): Self.lines("UID FETCH \(uid) (BODY.PEEK[]<0.\(Self.messageLimit)>)")
        case .logOut: Self.lines("LOGOUT")
        }
    }

    /// Sends each argument that is not printable ASCII as a literal, so that no text can end the command (RFC 3501 §4.3).
    private static func lines(_ command: String, _ arguments: [UInt8]...) -> [[UInt8]] {
        var lines = [Array(command.utf8)]
        for argument in arguments {
            if argument.allSatisfy({ (0x20...0x7e).contains($0) }) {
                lines[lines.count - 1] += " \(String(decoding: argument, as: UTF8.self).doubleQuoted)".utf8
            } else {
                lines[lines.count - 1] += " {\(argument.count)}".utf8
                lines.append(argument)
            }
        }
        return lines
    }
}
