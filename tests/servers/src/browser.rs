//! The programs that build the dashboard and test it.

use std::env;

use anyhow::Result;

use crate::install::{find_or_install, install};
use crate::program::Program;
use crate::user::is_root;

/// Node.js, in the version that the dashboard requires. That of Debian 12 is too old.
pub const NODE: Program = Program {
    name: "Node.js 26 or later",
    programs: &["node"],
    variable: "NODE_BIN",
    directories: &["/opt/homebrew/bin"],
    debian: "",
    conda: "nodejs",
};

/// The argument with which an older Node.js fails.
pub(crate) const NODE_CHECK: &str =
    "--eval=process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)";

/// Chromium without its user interface, which each test would draw anew. Ubuntu has no such package.
const HEADLESS_SHELL: &str = "chromium-headless-shell";

pub(crate) const CHROMIUM: Program = Program {
    name: "Chromium",
    programs: &["chromium", "chromium-browser", "google-chrome", HEADLESS_SHELL],
    variable: "CHROMIUM_BIN",
    directories: &[],
    debian: "chromium",
    conda: "",
};

/// Installs Chromium, unless `CHROMIUM_BIN` or the path has it under one of its names.
///
/// # Errors
/// When it cannot be installed. The error says what to do.
pub fn install_chromium_if_missing() -> Result<()> {
    find_or_install(find_chromium, || {
        let shell = Program { debian: HEADLESS_SHELL, ..CHROMIUM };
        if is_root() && install(&shell).is_ok() { Ok(()) } else { install(&CHROMIUM) }
    })
}

fn find_chromium() -> Result<()> {
    let lists = [CHROMIUM.variable, "PATH"].map(|name| env::var_os(name).unwrap_or_default());
    let mut directories = lists.iter().flat_map(env::split_paths);
    // Links are not resolved, as they are for servers: they lead to a launcher of another name.
    if directories.any(|it| CHROMIUM.programs.iter().any(|name| it.join(name).is_file())) {
        return Ok(());
    }
    Err(CHROMIUM.missing().into())
}
