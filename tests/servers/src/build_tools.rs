//! Finds and installs what librdkafka needs to build.

use std::env;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};

use crate::install::{has, install_packages, say};
use crate::{Missing, user};

/// Each Debian package with the commands of which one succeeds if it is not needed.
const TOOLS: [(&str, &[&str]); 2] = [
    ("make", &["make --version"]),
    ("g++", &["c++ --version", "g++ --version", "clang++ --version"]),
];

/// As `TOOLS`. On other systems than Linux, and with `OPENSSL_DIR`, the build finds OpenSSL in other ways.
const OPENSSL: [(&str, &[&str]); 2] =
    [("pkg-config", &["pkg-config --version"]), ("libssl-dev", &["pkg-config --exists openssl"])];

/// Installs what the feature `kafka` needs to build: make, a C++ compiler, pkg-config and the headers of OpenSSL.
///
/// # Errors
/// When something is missing and cannot be installed, which needs root and `apt-get`. The error names all of it.
pub fn install_build_tools() -> Result<()> {
    let searches = cfg!(target_os = "linux") && env::var_os("OPENSSL_DIR").is_none();
    let missing = missing(searches, succeeds);
    if missing.is_empty() {
        return Ok(());
    }
    let names = missing.join(" ");
    ensure!(
        user::is_root() && has("apt-get"),
        Missing::noted(format!(
            "the feature `kafka` cannot be built: install what Debian calls `{names}`"
        ))
    );
    say(&format!("installing for the feature `kafka`: apt-get install {names}"));
    install_packages(&missing)
}

fn missing(searches_openssl: bool, succeeds: impl Fn(&str) -> bool) -> Vec<&'static str> {
    let needed = TOOLS.iter().chain(OPENSSL.iter().filter(|_| searches_openssl));
    let missing = needed.filter(|(_, commands)| !commands.iter().any(|line| succeeds(line)));
    missing.map(|(package, _)| *package).collect()
}

fn succeeds(line: &str) -> bool {
    let (program, arguments) = line.split_once(' ').unwrap_or((line, ""));
    let output = Command::new(program).args(arguments.split(' ')).stdin(Stdio::null()).output();
    output.is_ok_and(|output| output.status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_missing_packages_are_named_and_any_compiler_will_do() {
        assert_eq!(missing(true, |_| false), ["make", "g++", "pkg-config", "libssl-dev"]);
        assert_eq!(missing(false, |line| line.starts_with("clang++")), ["make"]);
        assert_eq!(missing(true, |line| line.ends_with("--version")), ["libssl-dev"]);
    }
}
