//! Reads attributes and type names from parsed Rust.

use std::collections::BTreeMap;

use syn::{Attribute, Expr, ExprLit, GenericArgument, Lit, PathArguments, Type};

use crate::Result;

/// The text of `#[name = "text"]`.
fn text(attribute: &Attribute) -> Option<String> {
    match &attribute.meta.require_name_value().ok()?.value {
        Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) => Some(text.value()),
        _ => None,
    }
}

/// The doc comment, without the space after each `///`.
pub fn doc(attributes: &[Attribute]) -> String {
    let lines =
        attributes.iter().filter(|attribute| attribute.path().is_ident("doc")).filter_map(text);
    lines
        .map(|line| line.strip_prefix(' ').unwrap_or(&line).to_owned())
        .collect::<Vec<_>>()
        .join("\n")
}

/// The attributes other than the doc comment, by name. A flag has empty text.
pub fn attributes(attributes: &[Attribute], known: &[&str]) -> Result<BTreeMap<String, String>> {
    let others = attributes.iter().filter(|attribute| !attribute.path().is_ident("doc"));
    others
        .map(|attribute| match (attribute.path().require_ident()?.to_string(), text(attribute)) {
            (name, _) if !known.contains(&&*name) => {
                Err(format!("unknown attribute `{name}`; use one of {known:?}").into())
            }
            (name, None) if attribute.meta.require_path_only().is_err() => {
                Err(format!("write #[{name} = \"text\"]").into())
            }
            (name, text) => Ok((name, text.unwrap_or_default())),
        })
        .collect()
}

/// The contents of the `#[serde(..)]` attributes.
pub fn serde_options(attributes: &[Attribute]) -> String {
    let lists = attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok());
    lists.filter(|list| list.path.is_ident("serde")).map(|list| list.tokens.to_string()).collect()
}

/// The name of a type, and the type that it contains: `Vec` and `u8` for `Vec<u8>`.
pub fn type_name(ty: &Type) -> Result<(String, Option<&Type>)> {
    let Type::Path(path) = ty else { return Err("expected the name of a type".into()) };
    let last = path.path.segments.last().ok_or("expected the name of a type")?;
    if let PathArguments::AngleBracketed(list) = &last.arguments
        && let Some(GenericArgument::Type(inner)) = list.args.first()
    {
        return Ok((last.ident.to_string(), Some(inner)));
    }
    Ok((last.ident.to_string(), None))
}
