"""A release's Kotlin programs work with the new jar, both as compiled classes and recompiled."""

import re
from pathlib import Path

import pytest
from builds import Release
from jvm import NEW_JARS, java, kotlin_examples, maven, old_build, require_toolchain
from processes import run
from released_programs import check_conformance, check_worker


@pytest.fixture(scope="module", autouse=True)
def toolchain() -> None:
    require_toolchain()


def check_examples(release: Release, classes: Path, directory: Path) -> None:
    assert run(*java(classes), "FirstKt", cwd=directory) == "Ada\nuser/1 Ada\nuser/2 Grace\n"
    check_worker(release, "Kotlin", directory, *java(classes), "WorkerKt")


def test_compiled_examples_run(release: Release, tmp_path: Path) -> None:
    check_examples(release, old_build(release) / "target/test-classes", tmp_path)


def test_compiled_conformance_runner_passes(release: Release, tmp_path: Path) -> None:
    build = old_build(release)
    command = java(build / "target/test-classes", build / "test-lib/*")
    check_conformance(release, tmp_path, *command, "io.distkv.conformance.MainKt")


def test_recompiled_examples_run(release: Release, tmp_path: Path) -> None:
    project = tmp_path / "examples/polyglot/kotlin"
    project.mkdir(parents=True)
    for name, code in kotlin_examples(release).items():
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
    check_examples(release, tmp_path / "dist/polyglot/kotlin/classes", tmp_path)
