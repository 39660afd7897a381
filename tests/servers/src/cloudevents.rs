//! Finds and installs the official SDK of CloudEvents for Python.

use std::process::Command;

use anyhow::Result;

use crate::pip::Requirements;

/// The SDK, and the only dependency that its bindings import.
pub(crate) const SDK: Requirements = Requirements {
    name: "cloudevents",
    pinned: "\
cloudevents==2.2.0 --hash=sha256:9ff8adff01b997d251d0fb54076557daa9906330e16afc1712a6447122f8f7a4
python-dateutil==4.0.0 --hash=sha256:a5e246f79eb80475e691bf93862cead98decd8a498cf53ba0516fcdc0f50dc1c
",
};

/// A command for a Python that can `import cloudevents`.
///
/// # Errors
/// When the SDK is not installed.
pub fn python_with_cloudevents() -> Result<Command> {
    SDK.python()
}
