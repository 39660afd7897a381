//! Builds the examples, and runs cargo as it runs for a user.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};

use crate::{Figures, build_time};

const PACKAGE: &str = "order-cluster";

/// The variable that names another clone to build, such as that of an earlier commit.
const CLONE: &str = "CATGA_BENCH_CLONE";

/// The variable that names builds of the measured example, separated as in `PATH`.
const PROGRAMS: &str = "CATGA_BENCH_PROGRAMS";

/// The builds of the order service that the environment names, or else that of [`release`].
pub fn programs() -> Result<Vec<PathBuf>> {
    programs_of(PACKAGE)
}

/// As [`programs`], for the example `package`.
pub fn programs_of(package: &str) -> Result<Vec<PathBuf>> {
    let Some(named) = env::var_os(PROGRAMS) else { return Ok(vec![release_of(package)?]) };
    let check = |program: PathBuf| {
        ensure!(program.is_file(), "{PROGRAMS} names `{}`, which is no file", program.display());
        Ok(std::path::absolute(program)?)
    };
    env::split_paths(&named).map(check).collect()
}

/// The clone of Catga whose programs are built.
pub fn clone() -> Result<PathBuf> {
    let own = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let clone = env::var_os(CLONE).map_or(own, PathBuf::from);
    clone.canonicalize().with_context(|| format!("there is no clone in {}", clone.display()))
}

/// Builds the order service in release mode in the `target` of its clone, and returns its path.
pub fn release() -> Result<PathBuf> {
    release_of(PACKAGE)
}

fn release_of(package: &str) -> Result<PathBuf> {
    let target = clone()?.join("target");
    run(&mut release_in(&target, package)?)?;
    Ok(target.join("release").join(package))
}

/// As [`release`], in the empty directory `target`. Also returns what that took.
pub fn cold(target: &Path) -> Result<(PathBuf, Figures)> {
    let crates = Some(crates(&clone()?, PACKAGE)?);
    let took = build_time::measure(&mut release_in(target, PACKAGE)?)?;
    Ok((target.join("release").join(PACKAGE), Figures { crates, ..took }))
}

fn release_in(target: &Path, package: &str) -> Result<Command> {
    let mut cargo = cargo(&clone()?);
    cargo.args(["build", "--release", "--package", package, "--target-dir"]).arg(target);
    Ok(cargo)
}

/// The size of `program` without its symbols.
pub fn stripped_size(program: &Path) -> Result<Figures> {
    let dir = tempfile::tempdir()?;
    let stripped = dir.path().join(PACKAGE);
    run(Command::new("strip").arg("-o").arg(&stripped).arg(program))?;
    Ok(Figures { mb: Some(fs::metadata(stripped)?.len() as f64 / 1e6), ..Figures::default() })
}

/// Downloads the crates that `package` needs, and returns their number, including those of the workspace.
pub fn crates(dir: &Path, package: &str) -> Result<usize> {
    let mut cargo = cargo(dir);
    cargo.args(["tree", "--package", package, "--edges", "normal,build", "--prefix", "none"]);
    let output = cargo.output().context("cannot run cargo tree")?;
    ensure!(output.status.success(), "cargo tree: {}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout)?;
    let names = text.lines().map(|line| line.split(" (").next().unwrap_or(line));
    Ok(names.filter(|name| !name.is_empty()).collect::<BTreeSet<_>>().len())
}

/// Cargo in `dir`, without the variables that would change its profiles or reuse another build.
pub fn cargo(dir: &Path) -> Command {
    const IGNORED: [&str; 4] =
        ["CARGO_INCREMENTAL", "CARGO_PKG_", "CARGO_PROFILE_", "CARGO_TARGET_DIR"];
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(dir);
    for (name, _) in env::vars_os() {
        if IGNORED.iter().any(|start| name.to_string_lossy().starts_with(start)) {
            cargo.env_remove(name);
        }
    }
    cargo
}

/// Runs `command`, which must succeed.
pub fn run(command: &mut Command) -> Result<()> {
    let name = command.get_program().display().to_string();
    let status = command.status().with_context(|| format!("cannot run {name}"))?;
    ensure!(status.success(), "{name} failed: {status}");
    Ok(())
}
