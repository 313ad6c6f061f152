"""The changelog's upgrade steps, as edits of the release's documented programs.

A change that breaks one of these programs on purpose adds its step to the changelog and a row here.
"""

# A file of the release such as "docs/rust.md", the text to replace everywhere in it, and the replacement.
UPGRADE_STEPS: list[tuple[str, str, str]] = []
