// swift-tools-version: 6.0
import PackageDescription

// This becomes a package by `make swift`, which puts in what uniffi generates (the sources of `DistkvFFI`, the header of
// `distkv_uniffiFFI`) and `lib/` with the native library. Programs find that there, or beside themselves where there is no such
// folder. People use `Distkv`.
let lib = Context.packageDirectory + "/lib"

let package = Package(
    name: "distkv",
    platforms: [.macOS(.v13), .iOS(.v16)],
    products: [.library(name: "Distkv", targets: ["Distkv"])],
    targets: [
        .target(name: "Distkv", dependencies: ["DistkvFFI", "DistkvDirect"]),
        .target(
            name: "DistkvFFI",
            dependencies: ["distkv_uniffiFFI"],
            // The generated code knows nothing of Swift 6's rules.
            swiftSettings: [.swiftLanguageMode(.v5)],
            linkerSettings: [.linkedLibrary("distkv_uniffi"), .unsafeFlags(["-L\(lib)", "-Xlinker", "-rpath", "-Xlinker", lib])]),
        .systemLibrary(name: "distkv_uniffiFFI"),
        .systemLibrary(name: "DistkvDirect"),
        .testTarget(name: "DistkvTests", dependencies: ["Distkv", "DistkvFFI"]),
        .executableTarget(name: "conformance", dependencies: ["Distkv"], path: "Tests/Conformance"),
        .executableTarget(name: "cost", dependencies: ["Distkv"], path: "Tests/Cost"),
    ]
)
