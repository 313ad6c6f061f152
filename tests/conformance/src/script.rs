//! The script file format, as specified in `README.md`.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;
use serde_json::{Map, Value};

/// How a script reaches its node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Through the client of the node in this process.
    Embedded,
    /// Through a client that is connected to it.
    Thin,
}

impl Mode {
    /// Both, in the order in which scripts are played.
    pub const ALL: [Mode; 2] = [Mode::Embedded, Mode::Thin];

    /// Its name in what is printed.
    pub fn name(self) -> &'static str {
        match self {
            Mode::Embedded => "embedded",
            Mode::Thin => "thin",
        }
    }
}

/// What a language may lack. This one lacks nothing.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Need {
    /// Being called back by the library when a call is finished.
    Callbacks,
    /// Cancelling one call from outside.
    Cancelling,
}

/// A script.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Script {
    /// What it shows.
    #[serde(rename = "about")]
    pub _about: String,
    /// Arguments of `open` for its own node.
    #[serde(default)]
    pub node: Map<String, Value>,
    /// The modes it is for.
    #[serde(default = "both")]
    pub modes: Vec<Mode>,
    /// What it needs of a language.
    #[serde(default, rename = "needs")]
    pub _needs: Vec<Need>,
    /// What is done, one after the other.
    pub steps: Vec<Step>,
}

fn both() -> Vec<Mode> {
    Mode::ALL.to_vec()
}

/// One call, and what is to come of it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// The verb.
    pub call: String,
    /// The node, client or call under way that it is for.
    #[serde(default = "client")]
    pub on: String,
    /// Its arguments.
    #[serde(default)]
    pub with: Map<String, Value>,
    /// What it is to return. `Some(Value::Null)` is an expectation, too.
    #[serde(default, deserialize_with = "given")]
    pub gives: Option<Value>,
    /// How it is to fail.
    pub fails: Option<Failure>,
    /// The name for what it opens.
    #[serde(rename = "as")]
    pub name: Option<String>,
    /// Whether it may take some attempts.
    #[serde(default)]
    pub eventually: bool,
    /// How many times it is made at once.
    pub at_once: Option<usize>,
    /// The name for the call if it is only begun.
    pub start: Option<String>,
    /// Where the call is made, if not here.
    pub inside: Option<Place>,
    /// Why it is there.
    #[serde(rename = "why")]
    pub _why: Option<String>,
}

fn client() -> String {
    "client".into()
}

/// Tells `null` from nothing.
fn given<'a, D: serde::Deserializer<'a>>(from: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(from).map(Some)
}

/// Where a call may be made.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Place {
    /// Inside a callback of the library.
    Callback,
}

/// How a call is to fail. What is not named is not compared.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Failure {
    /// The kind, or several of which it is one.
    pub kind: Option<Kinds>,
    /// Whether the same call may succeed if made again.
    pub retryable: Option<bool>,
    /// Whether it may have been applied.
    pub maybe_applied: Option<bool>,
    /// The revision that it carries.
    pub revision: Option<Value>,
    /// The index of the check that failed.
    pub check: Option<usize>,
    /// What stands in the message.
    #[serde(default)]
    pub names: Vec<String>,
}

/// Kinds of errors, by their names.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub enum Kinds {
    /// This one.
    One(String),
    /// One of these.
    Any(Vec<String>),
}

impl Kinds {
    /// Whether a kind is among them.
    pub fn has(&self, kind: &str) -> bool {
        match self {
            Kinds::One(name) => name == kind,
            Kinds::Any(names) => names.iter().any(|name| name == kind),
        }
    }
}

/// The scripts of a folder by their names: those asked for, or all.
///
/// # Errors
/// What is wrong with the folder, or with one of the scripts.
pub fn read(folder: &Path, wanted: &[String]) -> Result<BTreeMap<String, Script>, String> {
    let failed =
        |path: &Path, error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
    let mut names = wanted.to_vec();
    if names.is_empty() {
        for entry in std::fs::read_dir(folder).map_err(|error| failed(folder, &error))? {
            let path = entry.map_err(|error| failed(folder, &error))?.path();
            if path.extension().is_some_and(|end| end == "json") {
                names.extend(path.file_stem().map(|name| name.to_string_lossy().into_owned()));
            }
        }
    }
    let read = |name: String| {
        let path = folder.join(format!("{name}.json"));
        let text = std::fs::read_to_string(&path).map_err(|error| failed(&path, &error))?;
        let script = serde_json::from_str(&text).map_err(|error| failed(&path, &error))?;
        Ok((name, script))
    };
    names.into_iter().map(read).collect()
}
