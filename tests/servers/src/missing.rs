//! The error for a program or a permission that a test lacks on this machine.

use std::{env, error, fmt, fs};

/// A program is not installed, or the user is not root. The text says what to do.
#[derive(Debug)]
pub struct Missing(String);

impl Missing {
    /// The environment variable that names a file for the text of this error. By that file, `cargo xtask test` tells a
    /// test that lacks its server from one that has found a fault, also if a child process has looked for the server.
    pub const NOTE: &str = "CATGA_MISSING_NOTE";

    /// The text of [`Missing::root`]. Such a test is left out even in CI.
    pub const ROOT: &str = "only root can mount disks and create networks, and only as far as its kernel and container allow";

    /// Returns the error for a mount that this user or this kernel does not allow.
    #[must_use]
    pub fn root() -> Self {
        Self::noted(Self::ROOT.to_owned())
    }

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
