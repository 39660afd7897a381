//! Checks the programs that steps need besides cargo.
//!
//! Missing components are reported together before the first step runs.

use std::process::Stdio;

use anyhow::{Result, bail};

use crate::step::cargo;

/// A toolchain component: its cargo subcommand and how to install it.
struct Component {
    subcommand: &'static str,
    install: &'static str,
}

/// Components that `cargo xtask test` requires.
const COMPONENTS: &[Component] = &[
    Component {
        subcommand: "fmt",
        install: "`rustup component add rustfmt`, or your distribution's package rustfmt",
    },
    Component {
        subcommand: "clippy",
        install: "`rustup component add clippy`, or your distribution's package rust-clippy",
    },
];

/// Fails if toolchain components are missing, and names all of them.
pub(crate) fn check_components() -> Result<()> {
    let missing = missing(answers);
    if !missing.is_empty() {
        bail!("components of the toolchain are missing:\n{}", missing.join("\n"));
    }
    Ok(())
}

fn missing(answers: impl Fn(&str) -> bool) -> Vec<String> {
    COMPONENTS
        .iter()
        .filter(|component| !answers(component.subcommand))
        .map(|Component { subcommand, install }| {
            format!("  `cargo {subcommand}` is missing: install it with {install}")
        })
        .collect()
}

fn answers(subcommand: &str) -> bool {
    cargo()
        .args([subcommand, "--version"])
        .stdin(Stdio::null())
        .output()
        .is_ok_and(|output| output.status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_missing_components_are_reported_with_instructions() {
        let missing = missing(|_| false).join("\n");
        assert!(missing.contains("rustup component add rustfmt"), "{missing}");
        assert!(missing.contains("rustup component add clippy"), "{missing}");
    }

    #[test]
    fn installed_component_is_not_missing() {
        assert_eq!(missing(|subcommand| subcommand == "clippy").len(), 1);
    }
}
