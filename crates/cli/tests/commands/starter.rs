//! Runs `catga new`, and reads what it has written.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(crate) fn clone() -> PathBuf {
    fs::canonicalize(concat!(env!("CARGO_MANIFEST_DIR"), "/../..")).expect("the workspace")
}

/// Returns the output, or the error.
pub(crate) fn new(dir: &Path, arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_catga"));
    let output =
        command.env_clear().current_dir(dir).arg("new").args(arguments).output().expect("it runs");
    let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

pub(crate) fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).expect("a file")
}
