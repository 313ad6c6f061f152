//! `make generate`: writes the mechanical layers of the bindings. With `--check` it fails if they are out of date.
//!
//! `declaration` reads `bindings/api.rs` and looks up its types in `types`. `render` fills in the templates, `stubs` adds
//! the Python docstrings, and `header` runs cbindgen on the C binding.

mod declaration;
mod header;
mod reference;
mod render;
mod source;
mod stubs;
mod tree;
mod types;

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use tree::Tree;

type Result<T, E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

fn run() -> Result<()> {
    let check = match std::env::args().skip(1).collect::<Vec<_>>().as_slice() {
        [] => false,
        [flag] if flag == "--check" => true,
        _ => return Err("usage: cargo run -p xtask -- [--check]".into()),
    };
    let tree = Tree { root: Path::new(env!("CARGO_MANIFEST_DIR")).join(".."), check };
    let api = declaration::parse(&tree, &tree.read("bindings/api.rs")?);
    render::emit(&tree, &api.map_err(|error| format!("bindings/api.rs: {error}"))?)?;
    header::emit(&tree)
}

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // If this fails, the exit code still reports the failure.
            drop(writeln!(std::io::stderr(), "{error:#}"));
            ExitCode::FAILURE
        }
    }
}
