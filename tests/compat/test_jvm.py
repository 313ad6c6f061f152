"""The release's documented Java and Kotlin programs compile and run with the new jar."""

import re
from pathlib import Path

import pytest
from builds import DIST
from processes import BUILD_TIMEOUT, require, run
from released_programs import STORE_URL, check_quick_start, check_worker, code_blocks, named_blocks

pytestmark = pytest.mark.release

JARS = DIST / "kotlin/lib"
# Short-lived JVMs use much less CPU time without the optimizing compiler.
JVM_FLAGS = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")


@pytest.fixture(autouse=True)
def toolchain() -> None:
    require("java", "javac", "mvn", name="kotlin")
    assert (JARS / "distkv.jar").exists(), "run `make kotlin` first"


def java(classes: Path) -> list[str]:
    return ["java", *JVM_FLAGS, "-cp", f"{JARS}/*:{classes}"]


def test_java_programs_run(source: Path, tmp_path: Path) -> None:
    example, first, classes = source / "examples/java", tmp_path / "First.java", tmp_path / "classes"
    first.write_text("".join(code_blocks(source / "docs/java.md", "java")))
    options = ("--release", 17, "-encoding", "UTF-8", "-cp", f"{JARS}/*", "-d", classes)
    run("javac", *options, first, *example.rglob("*.java"))
    check_quick_start(tmp_path, *java(classes), "First", env=STORE_URL)
    expected = (example / "expected-output.txt").read_text()
    assert run(*java(classes), "com.example.Shop", "shop", cwd=tmp_path) == expected


def test_kotlin_programs_run(source: Path, tmp_path: Path) -> None:
    example, project = source / "examples/polyglot/kotlin", tmp_path / "examples/polyglot/kotlin"
    project.mkdir(parents=True)
    files = named_blocks(source / "docs/kotlin.md", "kotlin") | {"Worker.kt": (example / "Worker.kt").read_text()}
    # Refers to the jars by path: the local Maven repository may hold the jar of another clone.
    dependencies = "".join(
        f"<dependency><groupId>local</groupId><artifactId>{jar.stem}</artifactId><version>1</version>"
        f"<scope>system</scope><systemPath>{jar}</systemPath></dependency>"
        for jar in JARS.glob("*.jar")
    )
    pom = (example / "pom.xml").read_text()
    files["pom.xml"] = re.sub(r"<dependency>.*</dependency>", dependencies, pom, flags=re.DOTALL)
    for name, code in files.items():
        (project / name).write_text(code)
    environment = {"JDK_JAVA_OPTIONS": " ".join(JVM_FLAGS)}
    run("mvn", "--batch-mode", "--quiet", "-f", project, "compile", env=environment, timeout=BUILD_TIMEOUT)
    classes = tmp_path / "dist/polyglot/kotlin/classes"
    check_quick_start(tmp_path, *java(classes), "FirstKt", env=STORE_URL)
    check_worker("Kotlin", tmp_path, *java(classes), "WorkerKt")
