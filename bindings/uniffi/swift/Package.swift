// swift-tools-version: 6.0
import PackageDescription

// `make swift` completes this package with the generated code (`DistkvFFI`, `distkv_uniffiFFI`) and the native library in `lib/`.
// Without unsafe flags, a package cannot set a run path, so the library is static, and only a pkg-config file can name its directory.
// SwiftPM splits that file's path at spaces. Linux's linkers can then take the library's path relative to /usr/lib.
let lib = Context.packageDirectory + "/lib"
#if os(Linux)
    let hasSpace = lib.contains(" ")
#else
    let hasSpace = false
#endif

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
            linkerSettings: [
                .linkedLibrary(hasSpace ? ":../..\(lib)/libdistkv_swift.a" : "distkv_swift"),
                .linkedLibrary("stdc++", .when(platforms: [.linux])),
                .linkedLibrary("c++", .when(platforms: [.macOS, .iOS])),
                .linkedLibrary("m"),
            ]),
        .systemLibrary(name: "distkv_uniffiFFI", pkgConfig: hasSpace ? nil : lib + "/distkv.pc"),
        .systemLibrary(name: "DistkvDirect"),
        .testTarget(name: "DistkvTests", dependencies: ["Distkv", "DistkvFFI"]),
        .executableTarget(name: "conformance", dependencies: ["Distkv"], path: "Tests/Conformance"),
        .executableTarget(name: "cost", dependencies: ["Distkv"], path: "Tests/Cost"),
    ]
)
