"""Builds a release's jar, and runs classes on the new one."""

import shutil
from pathlib import Path

import pytest
from builds import DIST, Release
from processes import BUILD_TIMEOUT, run
from released_programs import documented_files

NEW_JARS = DIST / "kotlin/lib"
# Short-lived JVMs use much less CPU time without the optimizing compiler.
JVM_FLAGS = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")


def require_toolchain() -> None:
    if not all(map(shutil.which, ("java", "javac", "mvn"))):
        pytest.skip("kotlin: needs a JDK and Maven")
    assert (NEW_JARS / "distkv.jar").exists(), "run `make kotlin` first"


def maven(project: Path, *goals: str) -> None:
    environment = {"JDK_JAVA_OPTIONS": " ".join(JVM_FLAGS)}
    run("mvn", "--batch-mode", "--quiet", "-f", project, *goals, env=environment, timeout=BUILD_TIMEOUT)


def java(*classpath: Path) -> list[str]:
    """The command that runs classes with the new jar first on the class path."""
    return ["java", *JVM_FLAGS, "-cp", ":".join(map(str, [NEW_JARS / "*", *classpath]))]


def kotlin_examples(release: Release) -> dict[str, str]:
    worker = release.source / "examples/polyglot/kotlin/Worker.kt"
    return documented_files(release, "kotlin") | {worker.name: worker.read_text()}


def old_build(release: Release) -> Path:
    """The release's jar, with its tests and Kotlin examples compiled against it. It has no native library."""

    def build(directory: Path) -> None:
        project = directory / "bindings/uniffi/kotlin"
        shutil.copytree(release.source / "bindings/uniffi/kotlin", project)
        shutil.copytree(release.part("uniffi"), directory / "dist/uniffi")
        for name, code in kotlin_examples(release).items():
            (project / "src/test/kotlin" / name).write_text(code)
        maven(project, "package", "-DskipTests")

    return release.cached("kotlin", kotlin_examples(release), build) / "dist/kotlin"
