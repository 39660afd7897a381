//! The error for a program that this machine lacks.

use std::{env, error, fmt, fs};

/// A program is not installed. The text says how to get it.
#[derive(Debug)]
pub struct Missing(String);

impl Missing {
    /// The environment variable that names a file for the text of this error. By that file, `cargo xtask test` tells a
    /// test that lacks its server from one that has found a fault, also if a child process has looked for the server.
    pub const NOTE: &str = "CATGA_MISSING_NOTE";

    pub(crate) fn noted(text: String) -> Self {
        if let Some(note) = env::var_os(Self::NOTE) {
            // Without the note, the test counts as failed.
            let _ = fs::write(note, &text);
        }
        Self(text)
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl error::Error for Missing {}
