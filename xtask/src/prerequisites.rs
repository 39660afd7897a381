//! Checks and installs the programs that steps need besides cargo.
//!
//! Missing components are reported together before the first step runs.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Result, bail};
use catga_servers::install_packages;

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

/// Returns true if `cargo nextest` is installed; otherwise `cargo test` runs the tests, more
/// slowly.
pub(crate) fn has_nextest() -> bool {
    answers("nextest")
}

/// A database that a benchmark compares with Catga.
struct Database {
    /// Its name in the benchmark.
    subject: &'static str,
    program: &'static str,
    package: &'static str,
}

const DATABASES: &[Database] = &[
    Database { subject: "etcd", program: "etcd", package: "etcd-server" },
    Database { subject: "jetstream", program: "nats-server", package: "nats-server" },
];

/// Installs the missing databases with apt-get. If that fails, prints a warning, and the benchmark
/// runs without them.
pub(crate) fn install_databases(only: Option<&str>) {
    let packages = wanted(only, |program| {
        // Servers may be outside `PATH`.
        ["/usr/bin", "/usr/sbin", "/usr/local/bin"]
            .iter()
            .any(|folder| Path::new(folder).join(program).is_file())
    });
    if packages.is_empty() {
        return;
    }
    if let Err(error) = install_packages(&packages) {
        eprintln!("warning: running without {}: {error:#}", packages.join(" and "));
    }
}

fn wanted(only: Option<&str>, is_here: impl Fn(&str) -> bool) -> Vec<&'static str> {
    let wants = |subject: &str| only.is_none_or(|only| only.split(',').any(|only| only == subject));
    let rivals = DATABASES.iter().filter(|rival| wants(rival.subject) && !is_here(rival.program));
    rivals.map(|rival| rival.package).collect()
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

    #[test]
    fn only_selected_missing_databases_are_installed() {
        assert_eq!(wanted(None, |_| false), ["etcd-server", "nats-server"]);
        assert_eq!(wanted(None, |program| program == "etcd"), ["nats-server"]);
        assert_eq!(wanted(Some("catga,etcd"), |_| false), ["etcd-server"]);
        assert_eq!(wanted(Some("catga"), |_| false), [""; 0]);
    }
}
