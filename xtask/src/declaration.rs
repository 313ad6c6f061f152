//! Reads `bindings/api.rs`, and the core's structs that it names, into the values that templates use.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use syn::{FnArg, Item, ItemFn, ItemStruct, Pat, ReturnType};

use crate::Result;
use crate::source::{attributes, doc, serde_options, type_name};
use crate::tree::Tree;
use crate::types::{Argument, LAYERS, Row, Types};

#[derive(Serialize)]
pub struct Api {
    c_api_version: u32,
    pub calls: Vec<Call>,
    records: Vec<Record>,
}

#[derive(Serialize)]
pub struct Call {
    pub name: String,
    pub c_name: String,
    pub cpp_name: String,
    /// The method of `Admin`; `None` if the Rust crate has the call elsewhere.
    rust_name: Option<String>,
    kotlin_class: String,
    kotlin_direct: bool,
    doc: String,
    doctest: Option<String>,
    /// The call of the core's method, with the converted arguments under their own names.
    core: String,
    /// The type of the argument `options`.
    options: Option<String>,
    result: Row,
    c_result: Row,
    discardable: bool,
    /// The arguments in each layer.
    #[serde(flatten)]
    layers: BTreeMap<&'static str, Vec<Argument>>,
}

#[derive(Serialize)]
struct Record {
    name: String,
    core: String,
    doc: String,
    by_hand: String,
    fields: Vec<Field>,
}

#[derive(Serialize)]
struct Field {
    name: String,
    core: String,
    json: String,
    /// Whether its fields are those of the outer record in JSON.
    flattened: bool,
    doc: String,
    r#type: Row,
}

pub fn parse(tree: &Tree, text: &str) -> Result<Api> {
    let mut types: Types = toml::from_str(&tree.read("xtask/types.toml")?)?;
    let file = syn::parse_file(text)?;
    let core = [tree.rust_files("kvcore/src")?, tree.rust_files("kvcore/crates")?].concat();
    let version = attributes(&file.attrs, &["c_api_version"])?.remove("c_api_version");
    let c_api_version = version.ok_or("`c_api_version` is missing")?.parse()?;
    let mut calls = Vec::new();
    let mut records = Vec::new();
    for item in &file.items {
        let (name, added) = match item {
            Item::Fn(item) => (&item.sig.ident, call(item, &types).map(|one| calls.push(one))),
            Item::Struct(item) => {
                (&item.ident, record(item, &mut types, &core).map(|one| records.push(one)))
            }
            _ => return Err("only functions and structs can be declared".into()),
        };
        added.map_err(|error| format!("`{name}`: {error}"))?;
    }
    let mut names = BTreeSet::new();
    if let Some(repeated) = calls.iter().find(|call| !names.insert(&call.name)) {
        return Err(format!("`{}` is declared twice", repeated.name).into());
    }
    Ok(Api { c_api_version, calls, records })
}

fn call(item: &ItemFn, types: &Types) -> Result<Call> {
    let known =
        ["core", "discardable", "c", "cpp", "rust", "c_result", "kotlin_class", "kotlin_direct"];
    let mut given = attributes(&item.attrs, &known)?;
    let doc =
        Some(doc(&item.attrs)).filter(|doc| !doc.is_empty()).ok_or("it needs a doc comment")?;

    let mut layers: BTreeMap<_, Vec<_>> = LAYERS.split(' ').map(|layer| (layer, vec![])).collect();
    let mut names = Vec::new();
    let mut options = None;
    for input in &item.sig.inputs {
        let FnArg::Typed(input) = input else { return Err("leave out `self`".into()) };
        let Pat::Ident(name) = &*input.pat else { return Err("name each argument".into()) };
        let name = name.ident.to_string();
        let (ty, _) = type_name(&input.ty)?;
        let label = attributes(&input.attrs, &["swift"])?.remove("swift");
        for (layer, arguments) in &mut layers {
            let Some(mut argument) = types.argument(&name, &ty, layer)? else { continue };
            if let ("swift", Some(label), Some(param)) =
                (*layer, &label, argument.params.first_mut())
            {
                *param = format!("{label} {param}");
            }
            arguments.push(argument);
        }
        options = (name == "options").then_some(ty);
        names.push(name);
    }
    if options.is_none() && !names.is_empty() {
        return Err("its last argument must be `options`".into());
    }

    let in_cpp = layers.get("cpp").into_iter().flatten().flat_map(|argument| &argument.params);
    if !in_cpp.map(|param| param.contains(" = ")).is_sorted() {
        return Err("arguments with a default must follow those without".into());
    }
    if given.get("kotlin_class").is_some_and(|class| class != "Partitions") {
        return Err("`kotlin_class` can only be \"Partitions\"".into());
    }

    let result = types.value(match &item.sig.output {
        ReturnType::Default => None,
        ReturnType::Type(_, ty) => Some(ty),
    })?;
    let form = result.get("c").map_or("", String::as_str);
    let mut c_result = types.c_results.get(form).ok_or("its result has no form in C")?.clone();
    c_result.extend(given.remove("c_result").map(|name| ("name".into(), name)));

    let name = item.sig.ident.to_string();
    let discardable = given.contains_key("discardable");
    let suffix = if form == "json" && !discardable { "_json" } else { "" };
    let (prose, doctest) = doc.split_once("\n\n>>>").unzip();
    let c_name = given.remove("c").unwrap_or(format!("{name}{suffix}"));
    Ok(Call {
        c_name: format!("distkv_client_{c_name}"),
        cpp_name: given.remove("cpp").unwrap_or(format!("{name}{suffix}")),
        rust_name: Some(given.remove("rust").unwrap_or(name.clone()))
            .filter(|name| name != "by_hand"),
        kotlin_class: given.remove("kotlin_class").unwrap_or("Client".into()),
        kotlin_direct: given.contains_key("kotlin_direct"),
        core: given.remove("core").unwrap_or(format!("{name}({})", names.join(", "))),
        doc: prose.unwrap_or(&doc).into(),
        doctest: doctest.map(|rest| format!(">>>{rest}")),
        name,
        options,
        result,
        c_result,
        discardable,
        layers,
    })
}

fn record(item: &ItemStruct, types: &mut Types, sources: &[String]) -> Result<Record> {
    let mut given = attributes(&item.attrs, &["core", "by_hand"])?;
    let name = item.ident.to_string();
    let core = given.remove("core").unwrap_or(name.clone());
    let mut found = Vec::new();
    for source in
        sources.iter().filter(|source| source.contains(&format!("\npub struct {core} {{")))
    {
        found.extend(syn::parse_file(source)?.items.into_iter().filter_map(|item| match item {
            Item::Struct(item) if item.ident == core => Some(item),
            _ => None,
        }));
    }
    let [found] = found.as_slice() else {
        return Err(
            format!("kvcore has {} public structs named `{core}`, not one", found.len()).into()
        );
    };
    let fields = found.fields.iter().map(|one| field(one, types)).collect::<Result<_>>()?;
    types.add_record(&name, &core);
    let by_hand = given.remove("by_hand").unwrap_or_default();
    if !by_hand
        .split_whitespace()
        .all(|layer| ["python", "rust", "uniffi", "swift"].contains(&layer))
    {
        return Err("`by_hand` can only list python, rust, uniffi and swift".into());
    }
    Ok(Record { name, core, doc: doc(&found.attrs), by_hand, fields })
}

fn field(field: &syn::Field, types: &Types) -> Result<Field> {
    let core = field.ident.as_ref().ok_or("a field has no name")?.to_string();
    let serde = serde_options(&field.attrs);
    let renamed = serde.split_once("rename = \"").and_then(|(_, rest)| rest.split('"').next());
    Ok(Field {
        // `from` is a keyword in Python.
        name: if core == "from" || core == "to" { format!("{core}_node") } else { core.clone() },
        json: renamed.unwrap_or(&core).into(),
        flattened: serde.contains("flatten"),
        doc: doc(&field.attrs),
        r#type: types.value(Some(&field.ty))?,
        core,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_describe_invalid_declarations() {
        let tree = Tree { root: concat!(env!("CARGO_MANIFEST_DIR"), "/..").into(), check: true };
        let parse = |items| parse(&tree, &format!("#![c_api_version = \"2\"] {items}"));
        assert!(parse(r#"struct Status; /** A. */ fn a() -> Status {}"#).is_ok());
        for (items, message) in [
            (r#"fn a() {}"#, "doc comment"),
            (r#"#[core(1)] fn a() {}"#, "write #[core = "),
            (r#"#[discard] fn a() {}"#, "unknown attribute `discard`"),
            (r#"/** A. */ fn a(b: Blob) {}"#, "unknown type `Blob`"),
            (r#"/** A. */ fn a(options: Timeout, b: Key) {}"#, "last argument"),
            (r#"/** A. */ fn a(b: Step, c: Key, options: Timeout) {}"#, "must follow"),
            (r#"/** A. */ #[kotlin_class = "B"] fn a() {}"#, "`kotlin_class`"),
            (r#"/** A. */ fn a() -> Op<u64> {}"#, "leave out `Op`"),
            (r#"/** A. */ fn a() {} /** A. */ fn a() {}"#, "twice"),
            ("struct Plan;", "add `struct PlannedMove;`"),
            ("struct Missing;", "0 public structs"),
        ] {
            let error = parse(items).err().unwrap().to_string();
            assert!(error.contains(message), "{items}: {error}");
        }
    }
}
