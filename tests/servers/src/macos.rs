//! Finds and installs a compiler with the standard library of macOS.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::Missing;
use crate::install::{find_or_install, install_from_conda, output};
use crate::program::private_directory;

/// The target of Rust for macOS.
pub const MACOS: &str = "aarch64-apple-darwin";

/// The release of Rust from conda-forge.
const VERSION: &str = "1.96.0";

/// Returns a `rustc` that has the target [`MACOS`]: that of the path, or else a private one, which it installs.
///
/// # Errors
/// When it is [`Missing`].
pub fn rustc_for_macos() -> Result<PathBuf> {
    let prefix = private_directory().join(format!("rust-{VERSION}"));
    let find = || {
        let found =
            ["rustc".into(), prefix.join("bin/rustc")].into_iter().find(|it| has_target(it));
        let missing = format!("Rust for macOS is missing: run `rustup target add {MACOS}`");
        Ok(found.ok_or_else(|| Missing::noted(missing))?)
    };
    let packages = format!("rust={VERSION} rust-std-{MACOS}={VERSION}");
    find_or_install(find, || install_from_conda(&packages, &prefix))
}

fn has_target(rustc: &Path) -> bool {
    output(Command::new(rustc).args(["--print", "target-libdir", "--target", MACOS]))
        .is_ok_and(|directory| Path::new(directory.trim_end()).is_dir())
}
