//! `cargo xtask docs`: builds the documentation of the workspace.

use anyhow::Result;

use crate::step::{Step, cargo, run_all};

pub(crate) fn run() -> Result<()> {
    run_all([step()], drop)
}

/// Returns the step that builds the documentation. Warnings, such as dead links, are errors.
pub(crate) fn step() -> Step {
    let mut command = cargo();
    // `--examples` turns on the features of dev-dependencies, so the items behind them are documented too.
    command
        .args(["doc", "--workspace", "--lib", "--examples", "--no-deps", "--locked"])
        .env("RUSTDOCFLAGS", "-D warnings");
    Step::program("documentation", command)
}
