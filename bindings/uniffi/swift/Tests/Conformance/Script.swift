import Foundation

/// Why a script did not come out as it says.
struct Problem: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) {
        self.description = description
    }
}

/// How a script reaches its node.
enum Mode: String, CaseIterable {
    case embedded, thin
}

/// A script as it stands in its file; `tests/conformance/README.md` says what each word means.
struct Script {
    let node: [String: Value]
    let modes: [Mode]
    let needs: [String]
    let steps: [Step]

    init(_ file: URL) throws {
        var fields = Arguments(try JSONDecoder().decode([String: Value].self, from: Data(contentsOf: file)))
        _ = try fields.text("about")
        node = try fields.record("node") ?? [:]
        modes = try fields.texts("modes").map { names in
            try names.map { name in
                guard let mode = Mode(rawValue: name) else { throw Problem("there is no mode `\(name)`") }
                return mode
            }
        } ?? Mode.allCases
        needs = try fields.texts("needs") ?? []
        guard case .list(let steps)? = fields.take("steps") else { throw Problem("a script has `steps`") }
        self.steps = try steps.map(Step.init)
        try fields.end()
    }
}

/// One call, and what is to come of it.
struct Step {
    /// What is to come of it.
    enum Expected {
        case gives(Value)
        case fails(Failure)
        /// Nothing yet: the call is only begun, under that name.
        case start(String)
    }

    let call: String
    let on: String
    let with: [String: Value]
    let expected: Expected
    let name: String?
    let eventually: Bool
    let atOnce: Int

    init(_ value: Value) throws {
        guard case .record(let fields) = value else { throw Problem("a step is an object") }
        var step = Arguments(fields)
        guard let call = try step.text("call") else { throw Problem("a step has a `call`") }
        self.call = call
        on = try step.text("on") ?? "client"
        with = try step.record("with") ?? [:]
        name = try step.text("as")
        eventually = try step.bool("eventually") ?? false
        atOnce = try step.int("at_once") ?? 1
        _ = try step.text("why")
        // Only scripts that this language skips have it.
        _ = try step.text("inside")
        switch (step.take("gives"), try step.record("fails"), try step.text("start")) {
        case (let gives?, nil, nil): expected = .gives(gives)
        case (nil, let fails?, nil): expected = .fails(try Failure(fails))
        case (nil, nil, let start?): expected = .start(start)
        default: throw Problem("a step has `gives`, `fails` or `start`")
        }
        try step.end()
    }
}

/// How a call is to fail. What is not named is not compared.
struct Failure {
    let kinds: [String]?
    let retryable: Bool?
    let maybeApplied: Bool?
    let revision: Value?
    let check: Value?
    let names: [String]

    init(_ fields: [String: Value]) throws {
        var fields = Arguments(fields)
        if case .text(let kind)? = fields.peek("kind") {
            _ = fields.take("kind")
            kinds = [kind]
        } else {
            kinds = try fields.texts("kind")
        }
        retryable = try fields.bool("retryable")
        maybeApplied = try fields.bool("maybe_applied")
        revision = fields.take("revision")
        check = fields.take("check")
        names = try fields.texts("names") ?? []
        try fields.end()
    }
}
