//! Checks that a build of the default members, such as the README's first command, compiles no crate of MongoDB.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};

use super::finding::Finding;
use crate::step::cargo;

/// The driver, and its C library. They take minutes to build.
const OPTIONAL: [&str; 3] = ["aws-lc-sys", "bson", "mongodb"];

/// Lists the crates that the default members and their tests need, one on each line.
pub(super) fn read() -> Result<String> {
    let output = cargo()
        .args(["tree", "--locked", "--quiet", "--prefix", "none"])
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .context("cannot start `cargo tree`")?;
    ensure!(output.status.success(), "`cargo tree` failed: {}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns a finding for each crate in `tree` that only the feature `mongodb` may need.
pub(super) fn check(tree: &str) -> Vec<Finding> {
    let is_built = |name: &&str| tree.lines().any(|line| line.split(' ').next() == Some(name));
    let finding = |name| {
        Finding::error(
            "Cargo.toml",
            1,
            format!("the default members build {name}, which takes minutes"),
            format!(
                "put it behind the feature `mongodb`; `cargo tree -i {name}` shows what needs it"
            ),
        )
    };
    OPTIONAL.into_iter().filter(is_built).map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_driver_is_found_by_its_whole_name() {
        assert!(check("catga v0.1.0\nmongodb-like v1.0.0\n").is_empty());
        assert_eq!(check("catga v0.1.0\nmongodb v3.11.0\nmongodb v3.11.0 (*)\n").len(), 1);
    }
}
