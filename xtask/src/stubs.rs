//! Copies the docstrings of the Python extension into its stub, where editors look for them.

use std::collections::BTreeMap;

use syn::{ImplItem, Item};

use crate::Result;
use crate::source::{doc, type_name};
use crate::tree::Tree;

/// Docstrings by `Class.`, `Class.member` or `.function`.
fn docstrings(tree: &Tree) -> Result<BTreeMap<String, String>> {
    let mut found = BTreeMap::new();
    let has = |attributes: &[syn::Attribute], name| {
        attributes.iter().any(|attribute| attribute.path().is_ident(name))
    };
    for source in tree.rust_files("python/src")? {
        for item in syn::parse_file(&source)?.items {
            match item {
                Item::Fn(item) if has(&item.attrs, "pyfunction") => {
                    found.insert(format!(".{}", item.sig.ident), doc(&item.attrs));
                }
                Item::Struct(class) if has(&class.attrs, "pyclass") => {
                    found.insert(format!("{}.", class.ident), doc(&class.attrs));
                    for field in class.fields.iter().filter(|field| has(&field.attrs, "pyo3")) {
                        let name = field.ident.as_ref().ok_or("a field has no name")?;
                        found.insert(format!("{}.{name}", class.ident), doc(&field.attrs));
                    }
                }
                Item::Impl(block) if has(&block.attrs, "pymethods") => {
                    let (class, _) = type_name(&block.self_ty)?;
                    for item in &block.items {
                        let ImplItem::Fn(method) = item else { continue };
                        found.insert(format!("{class}.{}", method.sig.ident), doc(&method.attrs));
                    }
                }
                _ => {}
            }
        }
    }
    // These methods of `Client` are written in Python.
    for method in tree.read("python/distkv/_client_mapping.py")?.split("\n    def ").skip(1) {
        if let (Some(name), Some(text)) = (method.split('(').next(), method.split("\"\"\"").nth(1))
        {
            found.insert(format!("Client.{name}"), text.replace("\n        ", "\n").trim().into());
        }
    }
    found.retain(|_, text| !text.is_empty());
    Ok(found)
}

/// Adds a docstring to each class, and in place of the `...` of each function.
pub fn document(tree: &Tree, stub: &str) -> Result<String> {
    let docstrings = docstrings(tree)?;
    let mut output = String::new();
    let mut class = "";
    let mut function = "";
    let mut indent = "";
    for line in stub.lines() {
        let name = line.trim_start().split([' ', '(', ':']).nth(1).unwrap_or_default();
        let is_class = line.starts_with("class ");
        if is_class {
            class = name;
            function = "";
            indent = "    ";
        } else if line.starts_with("def ") {
            class = "";
            function = name;
            indent = "    ";
        } else if line.starts_with("    def ") {
            function = name;
            indent = "        ";
        }
        let head = line.strip_suffix(" ...").or(is_class.then_some(line));
        output += &match head.zip(docstrings.get(&format!("{class}.{function}"))) {
            Some((head, text)) => {
                let end = if text.contains('\n') || text.ends_with('"') { "\n" } else { "" };
                let text = format!("\"\"\"{}{end}\"\"\"", text.replace('\\', "\\\\"));
                format!("{head}\n{}\n", textwrap::indent(&text, indent))
            }
            None => format!("{line}\n"),
        };
    }
    Ok(output)
}
