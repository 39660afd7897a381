//! Finds and installs `nats-py`, the official client for Python.

use std::process::Command;

use anyhow::{Result, ensure};

use crate::install::find_or_install;
use crate::pip::{self, Wheel};

const CLIENT: Wheel = Wheel {
    package: "nats-py==2.17.0",
    hashes: &["fc7d01f68957462220d6bdce310cad1707eeb5fbd369903d84217b18ea341c0e"],
};

/// A command for a Python that can `import nats`.
///
/// # Errors
/// When the client is not installed.
pub fn python_with_nats() -> Result<Command> {
    let (package, directory) = (CLIENT.package, CLIENT.directory());
    ensure!(directory.is_dir(), pip::missing(package));
    let mut python = pip::python();
    python.env("PYTHONPATH", directory);
    Ok(python)
}

pub(crate) fn install_if_missing() -> Result<()> {
    find_or_install(python_with_nats, || CLIENT.install()).map(drop)
}
