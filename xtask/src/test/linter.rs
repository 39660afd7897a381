//! When clippy runs. It is a whole compiler, so a build with it saves a second pass over all crates and their
//! dependencies.

use std::process::Command;

use super::arguments;

/// The variable through which `cargo clippy` passes the arguments after `--` to the compiler.
const DENY_WARNINGS: (&str, &str) = ("CLIPPY_ARGS", "-Dwarnings");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Linter {
    OwnStep,
    InBuild,
}

impl Linter {
    /// Returns a command of cargo that uses the build of the tests.
    pub(super) fn cargo(self, line: &str) -> Command {
        let mut command = arguments(line);
        if self == Self::InBuild {
            // A variable would also reach the builds that tests start.
            command.args(["--config", "build.rustc-workspace-wrapper='clippy-driver'"]);
            command.env(DENY_WARNINGS.0, DENY_WARNINGS.1);
        }
        command
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_lint_fails_the_build() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let manifest =
            "[package]\nname = 'linted'\nedition = '2024'\n[lib]\npath = 'lib.rs'\n[workspace]\n";
        fs::write(dir.path().join("Cargo.toml"), manifest)?;
        fs::write(dir.path().join("lib.rs"), "pub fn one() -> u8 { return 1; }")?;
        let build = |linter: Linter| {
            linter.cargo("build --target-dir target").current_dir(dir.path()).output()
        };
        assert!(build(Linter::OwnStep)?.status.success());
        let linted = build(Linter::InBuild)?;
        assert!(!linted.status.success());
        assert!(String::from_utf8(linted.stderr)?.contains("needless_return"));
        Ok(())
    }
}
