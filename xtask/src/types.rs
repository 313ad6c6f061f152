//! Looks up types in `types.toml`, which explains the fields.

use std::collections::BTreeMap;

use heck::ToLowerCamelCase;
use serde::{Deserialize, Serialize};

use crate::Result;
use crate::source::type_name;

pub const LAYERS: &str = "c c_doc cpp cpp_options pyo3 python keywords uniffi kotlin swift rust rust_test c_test cpp_test swift_test";

/// Text by the name of a layer or property.
pub type Row = BTreeMap<String, String>;

#[derive(Deserialize)]
pub struct Types {
    arguments: BTreeMap<String, ArgumentType>,
    values: BTreeMap<String, Row>,
    pub c_results: BTreeMap<String, Row>,
}

#[derive(Deserialize)]
struct ArgumentType {
    like: Option<String>,
    #[serde(flatten)]
    layers: BTreeMap<String, Argument>,
}

/// An argument in one layer.
#[derive(Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Argument {
    name: String,
    pub params: Vec<String>,
    setup: Vec<String>,
    value: Option<String>,
}

impl Types {
    /// How a layer writes an argument, if it has it at all.
    pub fn argument(&self, name: &str, ty: &str, layer: &str) -> Result<Option<Argument>> {
        let unknown = || {
            format!(
                "unknown type `{ty}`; use one of {:?}, or add it to xtask/types.toml",
                self.arguments.keys()
            )
        };
        let found = self.arguments.get(ty).ok_or_else(unknown)?;
        let Some(pattern) = found.layers.get(layer) else {
            return found.like.as_ref().map_or(Ok(None), |like| self.argument(name, like, layer));
        };
        let camel = layer == "kotlin" || layer.starts_with("swift");
        let own = if camel { name.to_lower_camel_case() } else { name.to_owned() };
        // In quotes it is the name in scripts and error messages.
        let fill = |text: &String| text.replace("\"$\"", &format!("{name:?}")).replace('$', &own);
        let default = (!pattern.params.is_empty()).then(|| own.clone());
        Ok(Some(Argument {
            params: pattern.params.iter().map(fill).collect(),
            setup: pattern.setup.iter().map(fill).collect(),
            value: pattern.value.as_ref().map(fill).or(default),
            name: own,
        }))
    }

    /// Registers a record under both its binding name and its core name.
    pub fn add_record(&mut self, name: &str, core: &str) {
        let row = ["python", "rust", "uniffi", "kotlin", "swift", "record"]
            .map(|key| (key.to_owned(), name.to_owned()));
        self.values.insert(core.into(), row.clone().into());
        self.values.insert(name.into(), row.into());
    }

    /// How each layer writes a result or field. For a container, `container` is its name and `element` the Swift type in it.
    pub fn value(&self, ty: Option<&syn::Type>) -> Result<Row> {
        let (name, inner) = ty.map_or(Ok(("()".into(), None)), type_name)?;
        let (name, inner) = match (name.as_str(), inner) {
            ("u8" | "u16" | "u32" | "usize" | "Revision", _) => ("u64", None),
            ("Vec", Some(inner)) if type_name(inner)?.0 == "u8" => ("Bytes", None),
            ("Op", _) => return Err("leave out `Op`, and name the type inside it".into()),
            other => other,
        };
        let unknown =
            || format!("unknown type `{name}`; if it is a record, add `struct {name};` above");
        let mut row = self.values.get(name).ok_or_else(unknown)?.clone();
        if inner.is_some() {
            let mut inner = self.value(inner)?;
            for (layer, text) in &mut row {
                *text = text.replace('$', inner.get(layer).ok_or_else(unknown)?);
            }
            row.insert("container".into(), name.into());
            row.extend(inner.remove("swift").map(|element| ("element".into(), element)));
            row.extend(inner.remove_entry("record"));
        }
        row.entry("c".into()).or_insert_with(|| "json".into());
        Ok(row)
    }
}
