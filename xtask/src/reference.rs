//! Renders the C header as a Markdown reference.
//!
//! The header is the only input. The parser expects each declaration to follow its doc comment.

const HEAD: &str = "\
# C API reference

Generated from `include/distkv.h` by `make generate`; do not edit. See [the guide](../c.md) for an introduction.
";

/// A declaration and its doc comment.
struct Item<'a> {
    comment: String,
    declaration: &'a str,
}

impl Item<'_> {
    /// The name of a function, type or macro: the word before the first parenthesis, or else the last word.
    fn name(&self) -> &str {
        if let Some(defined) = self.declaration.strip_prefix("#define ") {
            return defined.split([' ', '(']).next().unwrap_or_default();
        }
        if let Some((_, pointer)) = self.declaration.split_once("(*") {
            return pointer.split(')').next().unwrap_or_default();
        }
        let before = self.declaration.split('(').next().unwrap_or_default();
        before.trim_end_matches([';', ' ']).rsplit([' ', '*']).next().unwrap_or_default()
    }

    /// The handle it belongs to, by its name: `distkv_client_put` belongs to `client`.
    fn group(&self) -> &str {
        match self.name().strip_prefix("distkv_") {
            Some("callback") => "future",
            Some("change") => "update",
            Some(rest) => rest.split('_').next().unwrap_or_default(),
            None => "constants",
        }
    }
}

/// The page for a header.
pub fn render(header: &str) -> String {
    let mut items = items(header);
    let about = if items.is_empty() { String::new() } else { items.remove(0).comment };
    let mut page = format!("{HEAD}\n{}\n", prose(about.trim_start_matches("@file distkv.h\n")));
    let mut groups: Vec<&str> = Vec::new();
    for item in &items {
        if !groups.contains(&item.group()) {
            groups.push(item.group());
        }
    }
    // Constants go last, because functions are looked up more often.
    groups.sort_by_key(|group| *group == "constants");
    for group in groups {
        let members = items.iter().filter(|item| item.group() == group);
        write_group(&mut page, group, members);
    }
    page
}

/// The names of a header's functions, sorted, one per line.
pub fn symbols(header: &str) -> String {
    let items = items(header);
    let functions = items.iter().filter(|item| {
        item.declaration.ends_with(");") && !item.declaration.starts_with("typedef")
    });
    let mut names: Vec<_> = functions.map(Item::name).collect();
    names.sort_unstable();
    names.join("\n") + "\n"
}

fn write_group<'a>(page: &mut String, group: &str, items: impl Iterator<Item = &'a Item<'a>>) {
    if group == "constants" {
        page.push_str("## constants\n\n| name | value | |\n|---|---|---|\n");
        for item in items {
            let value = item.declaration.rsplit(' ').next().unwrap_or_default();
            let meaning = prose(&item.comment).replace('\n', " ");
            page.push_str(&format!("| `{}` | {value} | {} |\n", item.name(), meaning.trim()));
        }
        return;
    }
    page.push_str(&format!("## {group}\n\n"));
    for item in items {
        let (text, rest) = item.comment.split_once("\n@").map_or_else(
            || (item.comment.as_str(), String::new()),
            |(text, rest)| (text, format!("\n@{rest}")),
        );
        page.push_str(&format!("### {}\n\n", item.name()));
        page.push_str(&format!("```c\n{}\n```\n\n{}\n", item.declaration.trim_end(), prose(text)));
        for tag in rest.split("\n@").filter(|tag| !tag.trim().is_empty()) {
            let words = tag.split_whitespace().collect::<Vec<_>>();
            let line = match words.as_slice() {
                ["param", name, text @ ..] => format!("- `{name}`: {}", escape(&text.join(" "))),
                ["return", text @ ..] => format!("- returns {}", escape(&text.join(" "))),
                ["note", text @ ..] => format!("- {}", escape(&text.join(" "))),
                other => escape(&other.join(" ")),
            };
            page.push_str(&format!("{line}\n"));
        }
        if !rest.is_empty() {
            page.push('\n');
        }
    }
}

/// Parses each doc comment and its declaration, which ends at the next blank line.
fn items(header: &str) -> Vec<Item<'_>> {
    let parts = header.split("\n/**\n").skip(1);
    parts
        .filter_map(|part| part.split_once(" */\n"))
        .map(|(comment, rest)| {
            let comment: Vec<&str> = comment
                .lines()
                .map(|line| line.trim_start().trim_start_matches('*'))
                .map(|line| line.strip_prefix(' ').unwrap_or(line))
                .collect();
            let declaration = rest.split("\n\n").next().unwrap_or_default().trim_end();
            Item { comment: comment.join("\n"), declaration }
        })
        .collect()
}

fn prose(text: &str) -> String {
    format!("{}\n", escape(text.trim()))
}

/// Escapes characters that are special in Markdown.
fn escape(text: &str) -> String {
    text.replace('*', "\\*").replace('<', "&lt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &str = "\
/* Generated. */

#ifndef DISTKV_H

/**
 * @file distkv.h
 * A store.
 *
 * Errors: a distkv_error *.
 */

/**
 * No error.
 */
#define DISTKV_OK 0

/**
 * Starts a node.
 */
#define distkv_node_open(options, node) \\
    distkv_node_open_v((options), (node))

/**
 * A node.
 */
typedef struct distkv_node distkv_node;

/**
 * Bytes.
 */
typedef struct {
  /**
   * The first one.
   */
  const uint8_t *data;
} distkv_slice;

/**
 * A callback.
 */
typedef void (*distkv_callback)(void *user_data);

/**
 * The id.
 *
 * @param id Receives the text. It belongs
 *           to the node.
 * @return NULL, or DISTKV_CLOSED.
 */
distkv_error *distkv_node_id(const distkv_node *node,
                             const char **id);

#endif
";

    #[test]
    fn each_comment_becomes_an_entry_beside_its_declaration() {
        let page = render(HEADER);
        for part in [
            "A store.\n\nErrors: a distkv_error \\*.",
            "| `DISTKV_OK` | 0 | No error. |",
            "## node\n",
            "### distkv_node_open\n",
            "### distkv_node\n\n```c\ntypedef struct distkv_node distkv_node;\n```\n\nA node.",
            "### distkv_slice\n\n```c\ntypedef struct {\n",
            "  const uint8_t *data;\n} distkv_slice;\n```\n\nBytes.",
            "## future\n\n### distkv_callback\n",
            "                             const char **id);\n```\n\nThe id.\n",
            "- `id`: Receives the text. It belongs to the node.\n- returns NULL, or DISTKV_CLOSED.",
        ] {
            assert!(page.contains(part), "no `{part}` in\n{page}");
        }
        assert!(page.find("## constants") > page.find("### distkv_node_id"));
        assert_eq!(symbols(HEADER), "distkv_node_id\n");
    }
}
