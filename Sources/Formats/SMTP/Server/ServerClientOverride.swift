package import Primitives

/// The attributes of the real client, which a proxy sends with XCLIENT (Postfix's `XCLIENT_README`):
///
///     XCLIENT NAME=client.example ADDR=192.0.2.7 PORT=56324 HELO=client.example PROTO=ESMTP LOGIN=ann
///     220 relay.example.net ESMTP Baton
///
/// The session restarts as that client's. The attributes of several commands accumulate, because a command is limited
/// to 512 octets. XCLIENT can impersonate any client, so the listener's configuration lists who may use it.
package struct ClientOverride: Hashable, Sendable {
    package enum AttributeState<Value: Hashable & Sendable>: Hashable, Sendable {
        case absent
        /// `[UNAVAILABLE]`, or `[TEMPUNAVAIL]`.
        case unavailable
        case given(Value)

        package var value: Value? {
            if case .given(let value) = self { value } else { nil }
        }
    }

    /// The client's reverse DNS name.
    package var name = AttributeState<[UInt8]>.absent
    package var address = AttributeState<IPAddress>.absent
    package var port = AttributeState<UInt16>.absent
    /// The name in the client's EHLO or HELO.
    package var hello = AttributeState<[UInt8]>.absent
    package var usesESMTP = AttributeState<Bool>.absent
    /// The user name with which the client authenticated at the proxy.
    package var login = AttributeState<[UInt8]>.absent
    package var destinationAddress = AttributeState<IPAddress>.absent
    package var destinationPort = AttributeState<UInt16>.absent

    static let supportedAttributeNames = "NAME ADDR PORT PROTO HELO LOGIN DESTADDR DESTPORT"

    /// Sets one attribute. Returns false if its name is unknown or its value is malformed.
    mutating func apply(_ name: Slice<UnsafeRawBufferPointer>, _ value: [UInt8]) -> Bool {
        switch String(decoding: name, as: UTF8.self).uppercased() {
        case "NAME": Self.set(&self.name, value) { $0.allSatisfy(Self.isHostText) && $0.count <= 255 ? $0 : nil }
        case "ADDR": Self.set(&address, value, Self.address)
        case "PORT": Self.set(&port, value, Self.port)
        case "HELO":
            Self.set(&hello, value) {
                $0.allSatisfy { $0 > 0x20 && $0 < 0x7f } && $0.count <= Address.Limit.domain ? $0 : nil
            }
        case "PROTO": Self.set(&usesESMTP, value) { ["SMTP": false, "ESMTP": true][Self.uppercasedText($0)] }
        case "LOGIN": Self.set(&login, value) { $0.count <= 255 ? $0 : nil }
        case "DESTADDR": Self.set(&destinationAddress, value, Self.address)
        case "DESTPORT": Self.set(&destinationPort, value, Self.port)
        default: false
        }
    }

    private static func set<Value>(_ fact: inout AttributeState<Value>, _ text: [UInt8], _ read: ([UInt8]) -> Value?)
        -> Bool
    {
        if ["[UNAVAILABLE]", "[TEMPUNAVAIL]"].contains(uppercasedText(text)) {
            fact = .unavailable
            return true
        }
        guard let value = read(text) else { return false }
        fact = .given(value)
        return true
    }

    private static func uppercasedText(_ text: [UInt8]) -> String { String(decoding: text, as: UTF8.self).uppercased() }

    private static func isHostText(_ byte: UInt8) -> Bool {
        isLetter(byte) || isDigit(byte) || byte == 0x2d || byte == 0x2e || byte == 0x5f
    }

    /// `192.0.2.7`, or `IPV6:2001:db8::7`.
    private static func address(_ text: [UInt8]) -> IPAddress? {
        text.withUnsafeBytes { hasWord("IPV6:", in: $0, at: 0) ? parseIPv6($0[5...]) : parseIPv4($0[...]) }
    }

    private static func port(_ text: [UInt8]) -> UInt16? { text.withUnsafeBytes { parsePort($0[...]) } }
}

extension ServerSession {
    mutating func overrideClient(_ command: ServerCommand) -> Action {
        guard policy.allowsXClient else { return rejectAndCountError(.mayNotOverride) }
        if isInTransaction { return rejectAndCountError(.nestedMail) }
        var override = self.override
        guard command.parse(&override) else { return rejectAndCountError(.malformedOverride) }
        self.override = override
        return .startOver(override)
    }

    /// Resets the session as if the named client had just connected, but keeps TLS and the HELO name from XCLIENT. The
    /// caller then sends the greeting.
    package mutating func resetForProxiedClient(_ policy: ServerPolicy, _ client: ClientInfo) {
        endTransaction()
        self.policy = policy
        user = nil
        self.client = client
        hello = override.hello.value.map { ClientHello(name: $0, isExtended: override.usesESMTP.value ?? true) }
        stage = hello == nil ? .connected : .ready
    }
}

extension ServerCommand {
    /// `XCLIENT 1*( SP name "=" xtext )`
    fileprivate func parse(_ override: inout ClientOverride) -> Bool {
        var position = argumentStart
        while position < end {
            let word = line[position..<end].prefix { $0 != 0x20 }
            guard let equals = word.firstIndex(of: 0x3d), let value = XText.decode(word[(equals + 1)...]),
                !value.isEmpty, ServerCommand.isValidXClientValue(value), override.apply(word[..<equals], value)
            else { return false }
            position = word.endIndex
            while position < end, line[position] == 0x20 { position += 1 }
        }
        return hasArgument
    }

    /// Whether a decoded xtext value is free of spaces, control characters and invalid UTF-8, which no XCLIENT value may contain.
    private static func isValidXClientValue(_ bytes: [UInt8]) -> Bool {
        bytes.allSatisfy { $0 > 0x20 && $0 != 0x7f } && bytes.withUnsafeBytes { isUTF8WithoutC1Controls($0[...]) }
    }
}

extension Reply {
    static let mayNotOverride = Reply(
        550, 5, 7, 0, "XCLIENT is accepted only from the addresses that this listener's configuration lists")
    static let malformedOverride = Reply(
        501, 5, 5, 4, "Syntax: XCLIENT name=value ..., with the names that EHLO lists and xtext values")
}
