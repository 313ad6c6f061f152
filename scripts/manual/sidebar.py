"""Builds the sidebar from the pages' titles alone.

For each page, Sphinx would copy every heading of every other page and then discard it, which is most of a build's time.
"""

from collections.abc import Callable
from typing import Any

from docutils import nodes
from sphinx import addnodes
from sphinx.application import Sphinx


def _titles(contents: nodes.bullet_list) -> nodes.bullet_list:
    """A page's table of contents without its sections, unless they lead to other pages."""
    titles = contents.deepcopy()
    for title in titles.children:
        if isinstance(title, nodes.list_item) and not title.next_node(addnodes.toctree):
            del title[1:]
    return titles


def setup(app: Sphinx) -> None:
    """Wraps the `toctree` function of the templates, before the theme calls it."""
    titles: dict[str, nodes.bullet_list] = {}

    def wrap(_app: Sphinx, _page: str, _template: str, context: dict[str, Any], _tree: object) -> None:
        original: Callable[..., str] = context["toctree"]

        def toctree(**options: object) -> str:
            full = app.env.tocs
            if not titles:
                titles.update((page, _titles(contents)) for page, contents in full.items())
            app.env.tocs = titles
            try:
                return original(**options)
            finally:
                app.env.tocs = full

        context["toctree"] = toctree

    app.connect("html-page-context", wrap, priority=100)
