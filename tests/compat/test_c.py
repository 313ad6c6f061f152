"""A release's C and C++ programs run on the new library without recompilation, and compile with the new headers."""

from pathlib import Path

import pytest
from builds import DIST, NEW_BINARY, NEW_LIBRARY, Release
from native import compile_native, exported_symbols, loaded_libraries, loader_environment, recorded_symbols
from nodes import certificates
from processes import require, run, run_unchecked
from released_programs import check_conformance, check_worker

RUNNERS = {
    "c": ("bindings/c/tests/conformance/*.c", "libcjson"),
    "cpp": ("bindings/c/tests/cpp/conformance/main.cpp", "nlohmann_json"),
}
# Some released tests assert that the next API version is refused, which any addition to the ABI makes false.
# They are compiled with a version that no library has. One asserts that a scan with a prefix and a start is refused.
# One asserts that calls refuse a TTL or lease. It now checks only the options that each still does not support.
REFUSED = "EXPECT(invalid, option, "
REFUSAL_EDITS = {
    f"{REFUSED}distkv_client_put_many(": f'if (strstr(option, "fence")) {REFUSED}distkv_client_put_many(',
    **{
        REFUSED + call: f'if (!strstr(option, "ttl")) {REFUSED}{call}'
        for call in ("distkv_client_update(", "finish(distkv_client_update_async(", "distkv_client_increment(")
    },
    "client.scan(options).error().code() == distkv::errc::invalid_argument": "client.scan(options).ok()",
    '"asked=`2`", distkv_node_open_v(2,': '"asked=", distkv_node_open_v(UINT32_MAX,',
    "_v(DISTKV_API_VERSION + 1,": "_v(UINT32_MAX,",
}


def with_current_refusals(source: Path, directory: Path) -> Path:
    """Returns the source, or a copy in `directory` if one of the edits applies."""
    code = source.read_text()
    for old, new in REFUSAL_EDITS.items():
        code = code.replace(old, new)
    if code == source.read_text():
        return source
    (directory / source.name).write_text(code.replace('#include "', f'#include "{source.parent}/'))
    return directory / source.name


def source_flags(source: Path) -> list[str]:
    return ["-fno-exceptions"] if "no_exceptions" in source.stem else []


def check_programs(release: Release, sources: list[Path], directory: Path, subtests: pytest.Subtests) -> None:
    assert sources
    environment = {"TEST_CERTS": certificates(NEW_BINARY, directory / "certs")}
    for source in sources:
        with subtests.test(source.name):
            program = compile_native(release, [with_current_refusals(source, directory)], *source_flags(source))
            cwd = directory / f"{source.name}.run"
            cwd.mkdir()
            run(program, cwd=cwd, env=loader_environment(NEW_LIBRARY, cwd) | environment)
            assert loaded_libraries(cwd) == {NEW_LIBRARY}


def test_recorded_symbols_are_complete(release: Release) -> None:
    assert recorded_symbols(release) == exported_symbols(release.library)


@pytest.mark.parametrize(
    "pattern", ["examples/c/*.c", "examples/cpp/*.cpp", "bindings/c/tests/*.c", "bindings/c/tests/cpp/*.cpp"]
)
def test_programs_run(release: Release, pattern: str, tmp_path: Path, subtests: pytest.Subtests) -> None:
    check_programs(release, sorted(release.source.glob(pattern)), tmp_path, subtests)


def test_documented_programs_run(release: Release, tmp_path: Path, subtests: pytest.Subtests) -> None:
    run("awk", "-v", f"folder={tmp_path}", "-f", "scripts/programs.awk", "docs/c.md", "docs/cpp.md", cwd=release.source)
    check_programs(release, sorted(tmp_path.iterdir()), tmp_path, subtests)


def test_worker_runs(release: Release, tmp_path: Path) -> None:
    worker = compile_native(release, [release.source / "examples/polyglot/worker.cpp"])
    check_worker(release, "C++", tmp_path, worker, env=loader_environment(NEW_LIBRARY, tmp_path))
    assert loaded_libraries(tmp_path) == {NEW_LIBRARY}


@pytest.mark.parametrize("language", RUNNERS)
def test_conformance_runner_passes(release: Release, language: str, tmp_path: Path) -> None:
    pattern, package = RUNNERS[language]
    require("pkg-config")
    flags = run_unchecked("pkg-config", "--cflags", "--libs", package)
    if flags.returncode != 0:
        pytest.skip(f"{package}: not installed")
    runner = compile_native(release, sorted(release.source.glob(pattern)), *flags.stdout.split())
    check_conformance(release, tmp_path, runner, env=loader_environment(NEW_LIBRARY, tmp_path))
    assert loaded_libraries(tmp_path) == {NEW_LIBRARY}


@pytest.mark.parametrize(
    ("compiler", "standard", "pattern"), [("gcc", "c11", "*.c"), ("g++", "c++17", "cpp/*.cpp")], ids=["c", "cpp"]
)
def test_sources_compile_with_new_headers(release: Release, compiler: str, standard: str, pattern: str) -> None:
    require(compiler)
    sources = sorted((release.source / "bindings/c/tests").glob(pattern))
    assert sources
    flags = (f"-std={standard}", "-pedantic-errors", "-fsyntax-only", f"-I{DIST}/include")
    for source in sources:
        run(compiler, *flags, *source_flags(source), source)
