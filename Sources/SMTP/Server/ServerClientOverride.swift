package import Primitives

/// What a proxy says of the client for whom it speaks, by XCLIENT (Postfix's `XCLIENT_README`):
///
///     XCLIENT NAME=client.example ADDR=192.0.2.7 PORT=56324 HELO=client.example PROTO=ESMTP LOGIN=ann
///     220 relay.example.net ESMTP Baton
///
/// The session starts over with that client. Several commands add up, because one has 512 octets at most. Whoever may say
/// it can be anybody, so the listener's configuration lists those who may.
package struct ClientOverride: Hashable, Sendable {
    package enum Fact<Value: Hashable & Sendable>: Hashable, Sendable {
        case unsaid
        /// `[UNAVAILABLE]`, or `[TEMPUNAVAIL]`.
        case unavailable
        case said(Value)

        package var value: Value? {
            if case .said(let value) = self { value } else { nil }
        }
    }

    /// Of its address in the DNS.
    package var name = Fact<[UInt8]>.unsaid
    package var address = Fact<IPAddress>.unsaid
    package var port = Fact<UInt16>.unsaid
    /// What it said in EHLO or HELO.
    package var hello = Fact<[UInt8]>.unsaid
    package var isExtended = Fact<Bool>.unsaid
    /// As whom it has authenticated.
    package var login = Fact<[UInt8]>.unsaid
    /// Where it connected to.
    package var destinationAddress = Fact<IPAddress>.unsaid
    package var destinationPort = Fact<UInt16>.unsaid

    static let attributes = "NAME ADDR PORT PROTO HELO LOGIN DESTADDR DESTPORT"

    /// Takes one attribute; false when its name is not known or its value malformed.
    mutating func apply(_ name: Slice<UnsafeRawBufferPointer>, _ value: [UInt8]) -> Bool {
        switch String(decoding: name, as: UTF8.self).uppercased() {
        case "NAME": Self.set(&self.name, value) { $0.allSatisfy(Self.isHostText) && $0.count <= 255 ? $0 : nil }
        case "ADDR": Self.set(&address, value, Self.address)
        case "PORT": Self.set(&port, value, Self.port)
        case "HELO":
            Self.set(&hello, value) {
                $0.allSatisfy { $0 > 0x20 && $0 < 0x7f } && $0.count <= Address.Limit.domain ? $0 : nil
            }
        case "PROTO": Self.set(&isExtended, value) { ["SMTP": false, "ESMTP": true][Self.word($0)] }
        case "LOGIN": Self.set(&login, value) { $0.count <= 255 ? $0 : nil }
        case "DESTADDR": Self.set(&destinationAddress, value, Self.address)
        case "DESTPORT": Self.set(&destinationPort, value, Self.port)
        default: false
        }
    }

    private static func set<Value>(_ fact: inout Fact<Value>, _ text: [UInt8], _ read: ([UInt8]) -> Value?) -> Bool {
        if ["[UNAVAILABLE]", "[TEMPUNAVAIL]"].contains(word(text)) {
            fact = .unavailable
            return true
        }
        guard let value = read(text) else { return false }
        fact = .said(value)
        return true
    }

    private static func word(_ text: [UInt8]) -> String { String(decoding: text, as: UTF8.self).uppercased() }

    private static func isHostText(_ byte: UInt8) -> Bool {
        isLetter(byte) || isDigit(byte) || byte == 0x2d || byte == 0x2e || byte == 0x5f
    }

    /// `192.0.2.7`, or `IPV6:2001:db8::7`.
    private static func address(_ text: [UInt8]) -> IPAddress? {
        text.withUnsafeBytes { bytes in
            guard hasWord("IPV6:", in: bytes, at: 0) else { return parseIPv4(bytes[...]).map { .v4($0) } }
            return parseIPv6(bytes[5...]).map { IPAddress(high: $0.high, low: $0.low) }
        }
    }

    private static func port(_ text: [UInt8]) -> UInt16? { text.withUnsafeBytes { parsePort($0[...]) } }
}

extension ServerSession {
    mutating func overrideClient(_ command: ServerCommand) -> Action {
        guard policy.takesClientOverride else { return fail(.mayNotOverride) }
        if isInTransaction { return fail(.nestedMail) }
        var override = self.override
        guard command.parse(&override) else { return fail(.malformedOverride) }
        self.override = override
        return .startOver(override)
    }

    /// After `startOver`: all is as after a new connection of that client's, but for TLS, and for what the proxy has said of
    /// its EHLO. The greeting is the reply.
    package mutating func startOver(_ policy: ServerPolicy, _ client: ClientInfo) {
        endTransaction()
        self.policy = policy
        user = nil
        self.client = client
        hello = override.hello.value.map { ClientHello(name: $0, isExtended: override.isExtended.value ?? true) }
        stage = hello == nil ? .connected : .ready
    }
}

extension ServerCommand {
    /// `XCLIENT 1*( SP name "=" xtext )`
    fileprivate func parse(_ override: inout ClientOverride) -> Bool {
        var position = argument
        while position < end {
            let word = line[position..<end].prefix { $0 != 0x20 }
            guard let equals = word.firstIndex(of: 0x3d), let value = XText.decode(word[(equals + 1)...]),
                !value.isEmpty, ServerCommand.isText(value), override.apply(word[..<equals], value)
            else { return false }
            position = word.endIndex
            while position < end, line[position] == 0x20 { position += 1 }
        }
        return hasArgument
    }

    /// Nothing that was hidden by the encoding has a place in a name: blanks, control characters, what is no UTF-8.
    private static func isText(_ bytes: [UInt8]) -> Bool {
        bytes.allSatisfy { $0 > 0x20 && $0 != 0x7f } && bytes.withUnsafeBytes { isCleanUTF8($0[...]) }
    }
}

extension Reply {
    static let mayNotOverride = Reply(
        550, 5, 7, 0, "XCLIENT is accepted only from the addresses that this listener's configuration lists")
    static let malformedOverride = Reply(
        501, 5, 5, 4, "Syntax: XCLIENT name=value ..., with the names that EHLO lists and xtext values")
}
