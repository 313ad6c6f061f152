"""A release's Kotlin programs work with the new jar, both as compiled classes and recompiled."""

import re
import shutil
from pathlib import Path

import pytest
from builds import DIST, Release
from processes import BUILD_TIMEOUT, require, run
from released_programs import check_conformance, check_worker, documented_files

NEW_JARS = DIST / "kotlin/lib"
# Short-lived JVMs use much less CPU time without the optimizing compiler.
JVM_FLAGS = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")


@pytest.fixture(scope="module", autouse=True)
def toolchain() -> None:
    require("java", "mvn")
    assert (NEW_JARS / "distkv.jar").exists(), "run `make kotlin` first"


def maven(project: Path, *goals: str) -> None:
    environment = {"JDK_JAVA_OPTIONS": " ".join(JVM_FLAGS)}
    run("mvn", "--batch-mode", "--quiet", "-f", project, *goals, env=environment, timeout=BUILD_TIMEOUT)


def java(*classpath: Path) -> list[str]:
    """The command that runs classes with the new jar first on the class path."""
    return ["java", *JVM_FLAGS, "-cp", ":".join(map(str, [NEW_JARS / "*", *classpath]))]


def examples(release: Release) -> dict[str, str]:
    worker = release.source / "examples/polyglot/kotlin/Worker.kt"
    return documented_files(release, "kotlin") | {worker.name: worker.read_text()}


@pytest.fixture(scope="module")
def old_build(release: Release) -> Path:
    """The release's jar, with its examples and tests compiled against it. It has no native library, so cannot run."""

    def build(directory: Path) -> None:
        project = directory / "bindings/uniffi/kotlin"
        shutil.copytree(release.source / "bindings/uniffi/kotlin", project)
        shutil.copytree(release.part("uniffi"), directory / "dist/uniffi")
        for name, code in examples(release).items():
            (project / "src/test/kotlin" / name).write_text(code)
        maven(project, "package", "-DskipTests")

    return release.cached("kotlin", examples(release), build) / "dist/kotlin"


def check_examples(classes: Path, directory: Path) -> None:
    assert run(*java(classes), "FirstKt", cwd=directory) == "Ada\nuser/1 Ada\nuser/2 Grace\n"
    check_worker("Kotlin", directory, *java(classes), "WorkerKt")


def test_compiled_examples_run(old_build: Path, tmp_path: Path) -> None:
    check_examples(old_build / "target/test-classes", tmp_path)


def test_compiled_conformance_runner_passes(release: Release, old_build: Path, tmp_path: Path) -> None:
    command = java(old_build / "target/test-classes", old_build / "test-lib/*")
    check_conformance(release, tmp_path, *command, "io.distkv.conformance.MainKt")


def test_recompiled_examples_run(release: Release, tmp_path: Path) -> None:
    project = tmp_path / "examples/polyglot/kotlin"
    project.mkdir(parents=True)
    for name, code in examples(release).items():
        (project / name).write_text(code)
    # Refers to the jars by path: the local Maven repository may hold the jar of another clone.
    dependencies = "".join(
        f"<dependency><groupId>local</groupId><artifactId>{jar.stem}</artifactId><version>1</version>"
        f"<scope>system</scope><systemPath>{jar}</systemPath></dependency>"
        for jar in NEW_JARS.glob("*.jar")
    )
    pom = (release.source / "examples/polyglot/kotlin/pom.xml").read_text()
    (project / "pom.xml").write_text(re.sub(r"<dependency>.*</dependency>", dependencies, pom, flags=re.DOTALL))
    maven(project, "compile")
    check_examples(tmp_path / "dist/polyglot/kotlin/classes", tmp_path)
