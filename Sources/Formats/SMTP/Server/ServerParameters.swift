internal import Primitives

/// A parameter of MAIL (RFC 5321 §4.1.1.11).
enum MailParameter: UInt16 {
    case size, body, smtputf8, returned, envelopeID, requireTLS, priority, holdFor, holdUntil, authenticated

    static let all: [MailParameter] = [
        .size, .body, .smtputf8, .returned, .envelopeID, .requireTLS, .priority, .holdFor, .holdUntil,
        .authenticated,
    ]

    var keyword: StaticString {
        switch self {
        case .size: "SIZE"
        case .body: "BODY"
        case .smtputf8: "SMTPUTF8"
        case .returned: "RET"
        case .envelopeID: "ENVID"
        case .requireTLS: "REQUIRETLS"
        case .priority: "MT-PRIORITY"
        case .holdFor: "HOLDFOR"
        case .holdUntil: "HOLDUNTIL"
        case .authenticated: "AUTH"
        }
    }
}

/// Parses MAIL's parameters into an envelope. Only those of extensions that this session offers are accepted.
struct MailParameterReader {
    var scanner: ParameterScanner
    let policy: ServerPolicy
    let isTLS: Bool
    private var seenParameterBits: UInt16 = 0

    init(_ scanner: ParameterScanner, _ policy: ServerPolicy, isTLS: Bool) {
        self.scanner = scanner
        self.policy = policy
        self.isTLS = isTLS
    }

    /// Returns the rejection if a parameter is unknown, malformed or repeated.
    mutating func read(into envelope: inout Envelope) -> Reply? {
        do throws(ParameterScanner.Malformed) {
            while let found = try scanner.next() {
                guard let parameter = MailParameter.all.first(where: { scanner.isKeyword(found, $0.keyword) }),
                    isOffered(parameter)
                else { return .unknownParameter }
                guard seenParameterBits & 1 << parameter.rawValue == 0 else { return .malformedParameter }
                seenParameterBits |= 1 << parameter.rawValue
                if let refusal = apply(parameter, found.value, &envelope) { return refusal }
            }
            return nil
        } catch {
            return .malformedParameter
        }
    }

    private func isOffered(_ parameter: MailParameter) -> Bool {
        switch parameter {
        case .returned, .envelopeID: policy.offersDSN
        case .requireTLS: isTLS && policy.offersRequireTLS
        case .holdFor, .holdUntil: policy.mayRelay && policy.futureReleaseLimit != nil
        default: true
        }
    }

    private func apply(_ parameter: MailParameter, _ value: Range<Int>?, _ envelope: inout Envelope) -> Reply? {
        switch parameter {
        case .smtputf8, .requireTLS:
            guard value == nil else { return .malformedParameter }
            if parameter == .smtputf8 { envelope.smtputf8 = true } else { envelope.options.tls = .required }
            return nil
        default: break
        }
        guard let value else { return .malformedParameter }
        switch parameter {
        case .size:
            envelope.declaredSize = scanner.decimal(value)
            return envelope.declaredSize == nil ? .malformedParameter : nil
        case .body:
            if scanner.isValue(value, "8BITMIME") {
                envelope.body = .eightBit
            } else if scanner.isValue(value, "BINARYMIME") {
                envelope.body = .binary
            } else if !scanner.isValue(value, "7BIT") {
                return .malformedParameter
            }
        case .returned:
            guard scanner.isValue(value, "FULL") || scanner.isValue(value, "HDRS") else {
                return .malformedRETParameter
            }
            envelope.options.returnedContent = scanner.isValue(value, "FULL") ? .whole : .header
        case .envelopeID:
            guard value.count <= 100, let text = XText.decode(scanner.line[value]), text.allSatisfy(isPrintable)
            else { return .malformedEnvelopeID }
            envelope.options.envelopeID = Array(scanner.line[value])
        case .priority:
            let isNegative = scanner.line[value.lowerBound] == 0x2d
            let digits = scanner.line[value].dropFirst(isNegative ? 1 : 0)
            guard digits.count == 1, let digit = digits.first, isDigit(digit), !isNegative || digit > 0x30 else {
                return .malformedPriority
            }
            envelope.options.priority = Int8(digit - 0x30) * (isNegative ? -1 : 1)
        case .holdFor, .holdUntil: return readHold(parameter, value, &envelope)
        // The AUTH parameter names the submitter, but no client is trusted to assert that. It is treated as `AUTH=<>`,
        // which is also what an upstream assumes when the parameter is omitted (RFC 4954 §5).
        case .smtputf8, .requireTLS, .authenticated: break
        }
        return nil
    }

    private func readHold(_ parameter: MailParameter, _ value: Range<Int>, _ envelope: inout Envelope) -> Reply? {
        // HOLDFOR and HOLDUNTIL exclude each other (RFC 4865 §4.2).
        guard envelope.options.hold == nil, let limit = policy.futureReleaseLimit else { return .malformedHold }
        if parameter == .holdFor {
            guard value.count <= 9, let seconds = scanner.decimal(value), seconds > 0 else { return .malformedHold }
            envelope.options.hold = .interval(UInt32(seconds))
            return seconds > limit.maximumDelaySeconds ? .holdExceedsLimit(limit) : nil
        }
        guard let time = WallTime(rfc3339: scanner.line[value]) else { return .malformedHold }
        envelope.options.hold = .until(time)
        return time > limit.latestReleaseTime ? .holdExceedsLimit(limit) : nil
    }
}

extension RecipientOptions {
    /// Parses `[NOTIFY=NEVER|SUCCESS,FAILURE,DELAY] [ORCPT=type;xtext]` (RFC 3461 §4.1, §4.2).
    static func read(_ scanner: consuming ParameterScanner) -> Result<RecipientOptions, ServerCommand.Refused> {
        var options = RecipientOptions()
        func refused(_ reply: Reply) -> Result<RecipientOptions, ServerCommand.Refused> {
            .failure(ServerCommand.Refused(reply: reply))
        }
        do throws(ParameterScanner.Malformed) {
            while let found = try scanner.next() {
                if scanner.isKeyword(found, "NOTIFY") {
                    guard options.notify == nil, let value = found.value, let notify = notify(value, scanner) else {
                        return refused(.malformedNotify)
                    }
                    options.notify = notify
                } else if scanner.isKeyword(found, "ORCPT") {
                    guard options.originalRecipient.isEmpty, let value = found.value,
                        isOriginalRecipient(scanner.line[value])
                    else { return refused(.malformedOriginalRecipient) }
                    options.originalRecipient = Array(scanner.line[value])
                } else {
                    return refused(.unknownParameter)
                }
            }
            return .success(options)
        } catch {
            return refused(.malformedParameter)
        }
    }

    private static func notify(_ value: Range<Int>, _ scanner: borrowing ParameterScanner) -> Notify? {
        if scanner.isValue(value, "NEVER") { return [] }
        var notify: Notify = []
        for word in scanner.line[value].split(separator: 0x2c, omittingEmptySubsequences: false) {
            let range = word.startIndex..<word.endIndex
            if scanner.isValue(range, "SUCCESS") {
                notify.insert(.success)
            } else if scanner.isValue(range, "FAILURE") {
                notify.insert(.failure)
            } else if scanner.isValue(range, "DELAY") {
                notify.insert(.delay)
            } else {
                return nil
            }
        }
        return notify
    }

    /// Whether this is an address type and an xtext address, in at most 500 octets. The type `utf-8` has its own
    /// encoding, and is passed on unchecked (RFC 6533 §3).
    private static func isOriginalRecipient(_ value: Slice<UnsafeRawBufferPointer>) -> Bool {
        guard value.count <= 500, let semicolon = value.firstIndex(of: 0x3b), semicolon > value.startIndex,
            semicolon + 1 < value.endIndex,
            value[..<semicolon].allSatisfy({ isLetter($0) || isDigit($0) || $0 == 0x2d })
        else { return false }
        let address = value[(semicolon + 1)...]
        if value.count > 6, semicolon - value.startIndex == 5,
            hasWord("UTF-8", in: value.base, at: value.startIndex)
        {
            return true
        }
        // Postfix uses the type rfc822 for non-ASCII addresses too.
        guard let decoded = XText.decode(address), let text = String(validating: decoded, as: UTF8.self) else {
            return false
        }
        return text.utf8.allSatisfy { $0 >= 0x80 || isPrintable($0) }
    }
}

/// Whether the byte may appear in a field of a delivery report (RFC 3461 §4.2).
private func isPrintable(_ byte: UInt8) -> Bool { byte >= 0x20 && byte < 0x7f }
