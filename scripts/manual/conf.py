"""The Sphinx configuration of the manual."""

import tomllib
from pathlib import Path

_root = Path(__file__).resolve().parents[2]

project = "distkv"
release = tomllib.loads((_root / "Cargo.toml").read_text())["workspace"]["package"]["version"]
extensions = ["myst_parser", "python_reference", "sidebar"]
default_role = "code"
highlight_language = "text"
smartquotes = False
myst_heading_anchors = 6

# The Python reference is read from the sources and stubs, so it needs no build.
autoapi_dirs = [str(_root / "python/distkv")]
autoapi_file_patterns = ["*.pyi", "*.py"]
autoapi_root = "api/python"
autoapi_add_toctree_entry = False
autoapi_options = [
    "members",
    "undoc-members",
    "imported-members",
    "inherited-members",
    "show-inheritance",
    "show-module-summary",
]
autoapi_own_page_level = "class"
# The stub of the extension module imports types from private modules that import it in turn.
suppress_warnings = ["autoapi.python_import_resolution"]
add_module_names = False
python_maximum_signature_line_length = 90
toc_object_entries_show_parents = "hide"

html_theme = "furo"
html_title = f"distkv {release}"
html_copy_source = False
html_show_copyright = False
# Summaries fetch each page, which browsers forbid for file:// URLs.
html_show_search_summary = False
html_search_scorer = str(Path(__file__).with_name("ranking.js"))
