"""A Sphinx extension that adapts AutoAPI's output to distkv's Python package."""

import re
import textwrap
from pathlib import Path
from typing import Any

from docutils.nodes import Text, document
from sphinx import addnodes
from sphinx.application import Sphinx

PARAMETER = re.compile(r"^([a-z_]+(?:, [a-z_]+)*): ", re.MULTILINE)
# AutoAPI names a base class of the same module without that module.
PRIVATE_BASE = re.compile(r"distkv\._|_|\w+Base$")


def link_public_classes(app: Sphinx, doctree: document) -> None:
    """Shortens type names, and links them to the public modules. Sphinx would link `bytes` to a field."""
    for link in doctree.findall(addnodes.pending_xref):
        if link["refdomain"] == "py" and link["reftype"] == "class":
            link.attributes.pop("refspecific", None)
            link[:] = [Text(link.astext().rpartition(".")[2])]
            if "." not in link["reftarget"]:
                link["py:module"] = ".".join(app.env.docname.split("/")[2:-1])
            target = re.sub(r"^distkv\._aio\w+", "distkv.aio", link["reftarget"])
            link["reftarget"] = re.sub(r"^distkv\._\w+", "distkv", target)


def list_parameters(_app: Sphinx, _what: str, _name: str, _object: object, _options: object, lines: list[str]) -> None:
    """Turns a docstring's paragraph of `name: text` lines into a list."""
    paragraphs = "\n".join(lines).split("\n\n")
    for index, paragraph in enumerate(paragraphs):
        if PARAMETER.match(paragraph):
            paragraphs[index] = PARAMETER.sub(r"- `\1`: ", re.sub(r"\n +", " ", paragraph))
        elif paragraph.lstrip().startswith(">>>"):
            paragraphs[index] = textwrap.dedent(paragraph)
    lines[:] = "\n\n".join(paragraphs).split("\n")


def add_context(app: Sphinx, what: str, name: str, _object: object, _options: object, lines: list[str]) -> None:
    """Adds what the package computes when it is imported, and the aliases that its signatures use."""
    if what == "exception":
        lines += ["", "See :doc:`/reference/errors` for each kind's `code`, `retryable` and `maybe_applied`.", ""]
    elif name in {"Node", "open", "connect"}:
        lines += ["", "The keywords of `settings` are in :doc:`/reference/configuration`, with `_` for `-`.", ""]
    elif name == "distkv":
        source = "".join(Path(app.config.autoapi_dirs[0], file).read_text() for file in ("_types.py", "_native.pyi"))
        aliases = re.findall(r"(\w+): TypeAlias = (.*)", source)
        lines += ["", "Signatures use these aliases::", "", *(f"    {alias} = {value}" for alias, value in aliases), ""]


def skip_member(_app: Sphinx, what: str, name: str, member: Any, skip: bool, _options: object) -> bool:
    if name.startswith("distkv.contrib.") and what in {"attribute", "method", "property"}:
        return True  # The frameworks document them.
    if what == "class":
        member.bases = [base for base in member.bases if not PRIVATE_BASE.match(base)]
    if what == "attribute":
        # Each exception class gets its own values at import, so the defaults in the source would be wrong.
        member.value = None if "Error." in name else member.value
    return skip and name != "distkv.Node.__new__"


def setup(app: Sphinx) -> None:
    app.setup_extension("sphinx.ext.autodoc")
    app.setup_extension("autoapi.extension")
    app.connect("autoapi-skip-member", skip_member)
    app.connect("autodoc-process-docstring", list_parameters)
    app.connect("autodoc-process-docstring", add_context)
    app.connect("doctree-read", link_public_classes)
