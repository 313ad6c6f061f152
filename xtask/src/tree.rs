//! Reads the source tree, and writes or checks its generated files.

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::Result;

/// The repository. Paths are relative to its root.
pub struct Tree {
    pub root: PathBuf,
    /// Whether a file that is out of date is an error instead of being written.
    pub check: bool,
}

impl Tree {
    pub fn read(&self, path: &str) -> Result<String> {
        Ok(fs::read_to_string(self.root.join(path)).map_err(|error| format!("{path}: {error}"))?)
    }

    /// The text of every Rust file in or below a directory.
    pub fn rust_files(&self, directory: &str) -> Result<Vec<String>> {
        let mut texts = Vec::new();
        for entry in fs::read_dir(self.root.join(directory))? {
            let path = format!("{directory}/{}", entry?.file_name().display());
            if self.root.join(&path).is_dir() {
                texts.extend(self.rust_files(&path)?);
            } else if path.ends_with(".rs") {
                texts.push(self.read(&path)?);
            }
        }
        Ok(texts)
    }

    /// Writes or checks a file. An unchanged one keeps its modification time.
    pub fn emit(&self, path: &str, wanted: &str) -> Result<()> {
        let found = self.read(path).unwrap_or_default();
        if found == wanted {
            return Ok(());
        }
        if self.check {
            let at = found.lines().zip(wanted.lines()).take_while(|(old, new)| old == new).count();
            let [found, wanted] =
                [&found, wanted].map(|text| text.lines().nth(at).unwrap_or("(the end)"));
            let remedy = "run `make generate` and commit it";
            let lines = format!("  committed: {found}\n  generated: {wanted}");
            return Err(format!("{path}:{} is out of date: {remedy}\n{lines}", at + 1).into());
        }
        let path = self.root.join(path);
        path.parent().map(fs::create_dir_all).transpose()?;
        Ok(fs::write(path, wanted)?)
    }

    /// Formats Rust and Python. The templates of other languages do their own layout.
    pub fn format(&self, path: &str, text: String) -> Result<String> {
        let (program, arguments) = match path.rsplit('.').next() {
            Some("rs") => ("rustfmt".into(), vec![]),
            Some("py" | "pyi") => {
                (self.root.join(".venv/bin/ruff"), vec!["format", "--stdin-filename", path])
            }
            _ => return Ok(text),
        };
        let mut command = Command::new(&program);
        command
            .args(arguments)
            .current_dir(&self.root)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child =
            command.spawn().map_err(|error| format!("{}: {error}", program.display()))?;
        child.stdin.take().ok_or("no pipe to the formatter")?.write_all(text.as_bytes())?;
        let output = child.wait_with_output()?;
        if !output.status.success() {
            return Err(format!("{path}: the generated code does not parse").into());
        }
        Ok(String::from_utf8(output.stdout)?)
    }
}

/// Replaces the lines between `BEGIN GENERATED: name` and the next `END GENERATED`.
pub fn replace_section(file: &str, name: &str, text: &str) -> Option<String> {
    let marker = format!("BEGIN GENERATED: {name}\n");
    let (before, rest) = file.split_once(&marker)?;
    let (old, _) = rest.split_once("END GENERATED")?;
    let after = rest.get(old.rfind('\n').map_or(0, |at| at + 1)..)?;
    Some(format!("{before}{marker}{text}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_section_is_replaced() {
        let file = |b| {
            format!(
                "# BEGIN GENERATED: a\n1\n# END GENERATED\n# BEGIN GENERATED: b\n{b}  # END GENERATED\nrest\n"
            )
        };
        assert_eq!(replace_section(&file(""), "b", "2\n3\n"), Some(file("2\n3\n")));
        assert_eq!(replace_section(&file("2\n3\n"), "b", "4\n"), Some(file("4\n")));
        assert_eq!(replace_section(&file(""), "c", ""), None);
        assert_eq!(replace_section("# BEGIN GENERATED: a\nby hand\n", "a", ""), None);
    }
}
