"""Builds the manual into a directory, without the output of rustdoc. Any broken link or other warning is an error."""

import argparse
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from pages import Pages, toctree
from references import REFERENCES, reference
from sphinx.cmd.build import build_main

HERE = Path(__file__).resolve().parent
RUST = """# Rust API reference

Open <a href="rust/distkv/index.html"><code>distkv</code></a> in rustdoc, which has its own search.
See [the guide](../rust.md) for an introduction.
"""


def add_references(root: Path, source: Path) -> None:
    (source / "api").mkdir()
    (source / "api/rust.md").write_text(RUST)
    for language in REFERENCES:
        (source / f"api/{language}.md").write_text(reference(root, language))
    entries = [
        "Python API reference </api/python/distkv/index>",
        "/api/rust",
        "c-reference",
        *(f"/api/{name}" for name in REFERENCES),
    ]
    index = source / "reference/api.md"
    title, rest = index.read_text().split("\n", 1)
    index.write_text(f"{title}\n{toctree(entries, ':maxdepth: 1')}{rest}")


def build(root: Path, out: Path, with_references: bool = True) -> int:
    """Returns the exit status."""
    with TemporaryDirectory() as work:
        source = Path(work) / "docs"
        pages = Pages(root, source)
        pages.copy_all()
        if pages.broken:
            print(*pages.broken, sep="\n", file=sys.stderr)
            return 1
        options = ["--quiet", "--fail-on-warning", f"--conf-dir={HERE}", f"--doctree-dir={work}/doctrees"]
        if with_references:
            add_references(root, source)
        else:
            options.append("--define=extensions=myst_parser")
        return build_main([*options, str(source), str(out)])


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=Path)
    sys.exit(build(HERE.parents[1], parser.parse_args().out))
