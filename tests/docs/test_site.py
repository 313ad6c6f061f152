"""The site generator rejects broken links, and its references list the public API."""

import re
import sys
from pathlib import Path

import distkv
import pytest
from build import build
from processes import BUILD_TIMEOUT, run
from references import REFERENCES, reference

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture
def small_site(tmp_path):
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/README.md").write_text("# Manual\n\n## Guides\n\n| Page |\n|---|\n| [A](a.md) |\n")
    (tmp_path / "example.py").write_text("print('hello')\n")

    def build_with(text):
        (tmp_path / "docs/a.md").write_text(f"# A\n\n{text}\n")
        return build(tmp_path, tmp_path / "site", with_references=False)

    return build_with


def test_the_manual_builds_with_the_python_reference(tmp_path):
    run(sys.executable, ROOT / "scripts/manual/build.py", tmp_path, timeout=BUILD_TIMEOUT)
    classes = [name for name in distkv.__all__ if isinstance(getattr(distkv, name), type)]
    pages = {name: re.sub("<.*?>", "", (tmp_path / f"api/python/distkv/{name}.html").read_text()) for name in classes}
    assert "data_dir" in pages["Node"]
    assert "The keywords of settings are in" in pages["Node"]
    assert "maybe_applied: bool" in pages["TimeoutError"]
    assert "False" not in pages["TimeoutError"]
    assert "Bases: Plan" in pages["ScalingPlan"]
    assert "MutableMapping" in pages["Client"]
    for page in ["Mutex", "aio/Client", "aio/Lock"]:
        assert "Bases:" not in (tmp_path / f"api/python/distkv/{page}.html").read_text()


def test_linked_sources_become_pages_and_code_has_no_links(small_site, tmp_path):
    assert small_site("[`b`](README.md#guides) [c](../example.py) `f[0](x)`\n\n```text\nf[1](y)\n```") == 0
    page = (tmp_path / "site/a.html").read_text()
    assert 'href="index.html#guides"' in page
    assert 'href="repository/example.py.html"' in page
    assert "hello" in (tmp_path / "site/repository/example.py.html").read_text()


@pytest.mark.parametrize(
    "link",
    ["[b](gone.md)", "[b](../gone.py)", "![b](gone.png)", "[b](README.md#gone)", "[b](#gone)", "[b]\n\n[b]: gone.md"],
)
def test_a_broken_link_fails_the_build(small_site, link, capsys):
    assert small_site(link) == 1
    assert re.search("a.md.*gone", capsys.readouterr().err)


def test_a_page_that_the_index_omits_fails_the_build(small_site, tmp_path, capsys):
    (tmp_path / "docs/omitted.md").write_text("# Omitted\n")
    assert small_site("") == 1
    assert "omitted.md" in capsys.readouterr().err


def test_the_pages_and_sections_that_messages_and_comments_name_exist():
    named = set(run("git", "grep", "-ohE", r"docs/[a-z0-9/-]+\.md(#[a-z0-9_-]+)?", "--", ":!tests", cwd=ROOT).split())
    assert "docs/recovery.md#lost-quorum" in named
    for name in named:
        path, _, anchor = name.partition("#")
        headings = re.findall(r"^#+ (.*)", (ROOT / path).read_text(), re.MULTILINE)
        anchors = {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}
        assert not anchor or anchor in anchors, name


@pytest.mark.parametrize("language", REFERENCES)
def test_the_client_has_every_declared_call_and_the_basic_ones(language):
    declared = re.findall(
        r'(?:cpp = "(\w+)"\]\n(?:#.*\n)*)?^fn (\w+)', (ROOT / "bindings/api.rs").read_text(), re.MULTILINE
    )
    calls = [cpp if cpp and language == "cpp" else name for cpp, name in declared]
    calls += ["connect", "open_shared", "get", "put", "scan", "transact", "watch", "lock", "backup"]
    client = reference(ROOT, language).split("\n## ")[1]
    listed = {name.removesuffix("_json").replace("_", "").lower() for name in re.findall("### `(.*)`", client)}
    assert {name.replace("_", "") for name in calls} <= listed
    assert not re.search(r"ClientHandle|c_client|handle_\b", client)


def test_the_java_reference_has_java_signatures():
    lines = reference(ROOT, "java").splitlines()
    assert "long put(String key, byte[] value, [PutOptions options])" in lines
    assert "CompletableFuture<byte[]> getAsync(byte[] key, [ReadOptions options])" in lines
    assert any("Function<DistkvTransaction, ? extends T>" in line for line in lines)
    assert "io.distkv.ffi.Status status()" in lines
    assert "static final Codec<Long> LONG" in lines
    assert {"long getToken()", "boolean isLost()", "PutOptions ttl(Duration value)"} <= set(lines)
