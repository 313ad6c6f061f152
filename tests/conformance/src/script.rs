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
    /// Through a network client.
    Thin,
}

impl Mode {
    /// All modes, in execution order.
    pub const ALL: [Mode; 2] = [Mode::Embedded, Mode::Thin];

    /// The name used in the output.
    pub fn name(self) -> &'static str {
        match self {
            Mode::Embedded => "embedded",
            Mode::Thin => "thin",
        }
    }
}

/// An optional capability of a binding. Rust has all of them.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Capability {
    /// Completion callbacks.
    Callbacks,
    /// Cancellation of a single call.
    Cancelling,
}

/// A script.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Script {
    /// The description.
    #[serde(rename = "about")]
    pub _about: String,
    /// Arguments of `open` for the default node.
    #[serde(default)]
    pub node: Map<String, Value>,
    /// The modes to run in.
    #[serde(default = "all_modes")]
    pub modes: Vec<Mode>,
    /// The required capabilities.
    #[serde(default, rename = "needs")]
    pub _needs: Vec<Capability>,
    /// The steps, in order.
    pub steps: Vec<Step>,
}

fn all_modes() -> Vec<Mode> {
    Mode::ALL.to_vec()
}

/// One call and its expected result.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// The operation name.
    pub call: String,
    /// The target node, client or in-flight call.
    #[serde(default = "client")]
    pub on: String,
    /// The arguments.
    #[serde(default)]
    pub with: Map<String, Value>,
    /// The expected result. `Some(Value::Null)` expects null.
    #[serde(default, deserialize_with = "deserialize_some")]
    pub gives: Option<Value>,
    /// The expected error.
    pub fails: Option<ExpectedError>,
    /// The name for the opened node or client.
    #[serde(rename = "as")]
    pub name: Option<String>,
    /// Whether to retry until the step passes.
    #[serde(default)]
    pub eventually: bool,
    /// The number of concurrent calls.
    pub at_once: Option<usize>,
    /// Starts the call under this name without waiting for it.
    pub start: Option<String>,
    /// A special context to make the call in.
    pub inside: Option<CallContext>,
    /// A comment.
    #[serde(rename = "why")]
    pub _why: Option<String>,
}

fn client() -> String {
    "client".into()
}

/// Distinguishes `null` from a missing field.
fn deserialize_some<'a, D: serde::Deserializer<'a>>(from: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(from).map(Some)
}

/// The context that a call is made in.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallContext {
    /// Inside a callback of the library.
    Callback,
}

/// An expected error. Omitted fields are not compared.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExpectedError {
    /// The accepted kinds.
    pub kind: Option<Kinds>,
    /// Whether the same call may succeed if made again.
    pub retryable: Option<bool>,
    /// Whether it may have been applied.
    pub maybe_applied: Option<bool>,
    /// The error's revision.
    pub revision: Option<Value>,
    /// The index of the check that failed.
    pub check: Option<usize>,
    /// Required substrings of the message.
    #[serde(default)]
    pub names: Vec<String>,
}

/// Error kind names.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub enum Kinds {
    /// Exactly this kind.
    One(String),
    /// Any of these kinds.
    Any(Vec<String>),
}

impl Kinds {
    /// Whether `kind` is accepted.
    pub fn contains(&self, kind: &str) -> bool {
        match self {
            Kinds::One(name) => name == kind,
            Kinds::Any(names) => names.iter().any(|name| name == kind),
        }
    }
}

/// Loads the selected scripts from a directory, or all if none are selected.
///
/// # Errors
/// The directory or a script cannot be read or parsed.
pub fn read(folder: &Path, selected: &[String]) -> Result<BTreeMap<String, Script>, String> {
    let failed =
        |path: &Path, error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
    let mut names = selected.to_vec();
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
