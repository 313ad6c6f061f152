"""A release's Java programs work with the new jar, both as compiled classes and recompiled."""

import re
from pathlib import Path

import pytest
from builds import Release, since
from jvm import NEW_JARS, java, old_build, require_toolchain
from processes import BUILD_TIMEOUT, run

pytestmark = pytest.mark.parametrize("release", since("0ac056ba"), indirect=True)


@pytest.fixture(scope="module", autouse=True)
def toolchain() -> None:
    require_toolchain()


def junit_launcher(release: Release) -> Path:
    """A class path entry for the console launcher of the release's JUnit version."""
    pom = (release.source / "bindings/uniffi/kotlin/pom.xml").read_text()
    (version,) = re.findall(r"junit-jupiter</artifactId>\s*<version>(.*?)<", pom)

    def download(directory: Path) -> None:
        run(
            *("mvn", "--batch-mode", "--quiet", "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy"),
            f"-Dartifact=org.junit.platform:junit-platform-console-standalone:{version}",
            f"-DoutputDirectory={directory}",
            timeout=BUILD_TIMEOUT,
        )

    return release.cached("junit", version, download) / "*"


@pytest.mark.parametrize("compiled_against", ["old", "new"])
def test_examples_run(release: Release, compiled_against: str, tmp_path: Path) -> None:
    if compiled_against == "old":
        build = old_build(release)
        classpath = f"{build}/target/distkv.jar:{build}/lib/*"
    else:
        classpath = f"{NEW_JARS}/*"
    example, first, classes = release.source / "examples/java", tmp_path / "First.java", tmp_path / "classes"
    page = (release.source / "docs/java.md").read_text()
    first.write_text("".join(re.findall(r"^```java\n(.*?)^```", page, re.DOTALL | re.MULTILINE)))
    run(
        "javac", "--release", 17, "-encoding", "UTF-8", "-cp", classpath, "-d", classes, first, *example.rglob("*.java")
    )
    assert run(*java(classes), "First", cwd=tmp_path) == "Ada\n1\n"
    expected = (example / "expected-output.txt").read_text()
    assert run(*java(classes), "com.example.Shop", "shop", cwd=tmp_path) == expected


def test_compiled_tests_pass(release: Release, tmp_path: Path) -> None:
    """Java has no conformance runner, so its unit tests cover the calls that the examples do not make."""
    build = old_build(release)
    run(
        *java(build / "target/test-classes", junit_launcher(release), build / "test-lib/*"),
        *("org.junit.platform.console.ConsoleLauncher", "execute", "--details=summary", "--fail-if-no-tests"),
        *("--include-engine=junit-jupiter", "--select-package=io.distkv.java"),
        # It lists the methods of the Kotlin API, which may grow.
        "--exclude-classname=.*SignaturesTest",
        cwd=tmp_path,
    )
