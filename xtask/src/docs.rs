//! `cargo xtask docs`: builds the documentation of the workspace.

use anyhow::Result;

use crate::step::{Step, cargo, run_all};

pub(crate) fn run() -> Result<()> {
    run_all([step(), step_of_docs_rs()], drop)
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

/// Returns the step that builds the documentation of `catga` as docs.rs does: with all features, and their labels.
pub(crate) fn step_of_docs_rs() -> Step {
    let mut command = cargo();
    command
        .args(["doc", "--package", "catga", "--all-features", "--no-deps", "--locked"])
        .env("RUSTDOCFLAGS", "-D warnings --cfg docsrs")
        // The labels need a nightly feature of rustdoc. docs.rs has that toolchain, and we allow it for this one crate.
        .env("RUSTC_BOOTSTRAP", "catga");
    Step::program("docs.rs", command)
}
