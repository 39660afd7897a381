//! `cargo xtask package`: packages the crates, and compiles the README's program with the packages and with
//! the repository as a Git dependency.

use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Result, bail};

use crate::{
    step::{Step, cargo, run, run_all},
    workspace::Workspace,
};

pub(crate) fn run_steps() -> Result<()> {
    run_all([step(Depth::Build)])
}

/// How far the README's program is compiled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Runs `cargo check` against the packages, which reuses most artifacts of the lint step.
    Check,
    /// Runs `cargo build` against the packages and against the Git dependency.
    Build,
}

/// Returns the step that compiles the README's program outside of the workspace.
pub(crate) fn step(depth: Depth) -> Step {
    Step::check("packages", move || {
        let workspace = Workspace::load()?;
        let dir = workspace.target.join("readme");
        if dir.exists() {
            fs::remove_dir_all(&dir)?;
        }
        let packages = unpack(&workspace, &dir.join("packages"))?;
        let readme = fs::read_to_string(workspace.root.join("README.md"))?;
        let path = |name: &str| packages.join(format!("{name}-{VERSION}"));
        let mut patch = "[patch.crates-io]\n".to_owned();
        for member in &workspace.members {
            if path(&member.name).exists() {
                writeln!(patch, "{} = {{ path = {:?} }}", member.name, path(&member.name))?;
            }
        }
        let dependency = format!("catga = {{ path = {:?} }}", path("catga"));
        write_program(&workspace.root, &dir.join("packaged"), &readme, &dependency, &patch)?;
        compile(&workspace.target, &dir.join("packaged"), depth)?;
        if depth == Depth::Check {
            return Ok(());
        }
        let dependency = format!("catga = {{ git = \"file://{}\" }}", workspace.root.display());
        write_program(&workspace.root, &dir.join("git"), &readme, &dependency, "")?;
        compile(&workspace.target, &dir.join("git"), depth)
    })
}

/// The version that all crates of the workspace share.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// As in the workspace, so that cargo does not compile the same dependencies again.
const PROFILE: &str = "[profile.dev.package.\"*\"]\ndebug = false\ndebug-assertions = false\n";

/// Packages the published crates and unpacks them into `dir`.
fn unpack(workspace: &Workspace, dir: &Path) -> Result<PathBuf> {
    let mut package = cargo();
    package.args(["package", "--workspace", "--no-verify", "--allow-dirty", "--quiet"]);
    // Cargo would look for the unpublished dependencies of such a crate on crates.io.
    for member in workspace.members.iter().filter(|member| !member.is_published) {
        package.arg("--exclude").arg(&member.name);
    }
    run(package.stdin(Stdio::null()))?;
    fs::create_dir_all(dir)?;
    for member in workspace.members.iter().filter(|member| member.is_published) {
        let file = format!("package/{}-{VERSION}.crate", member.name);
        let mut tar = Command::new("tar");
        // `-m` sets the current time. The files of a package have a fixed one, so cargo would miss their changes.
        tar.arg("-xmzf").arg(workspace.target.join(file)).arg("-C").arg(dir);
        run(&mut tar)?;
        let licence = fs::read(dir.join(format!("{}-{VERSION}/LICENSE", member.name))).ok();
        if licence != Some(fs::read(workspace.root.join("LICENSE"))?) {
            bail!("the package {} lacks the licence: copy LICENSE into its directory", member.name);
        }
    }
    Ok(dir.to_owned())
}

/// Writes the program of the README into `dir`, with `dependency` in place of its line for catga.
fn write_program(
    root: &Path,
    dir: &Path,
    readme: &str,
    dependency: &str,
    patch: &str,
) -> Result<()> {
    let dependencies = block(readme, "```toml")?;
    let others = dependencies.lines().filter(|line| !line.starts_with("catga"));
    let others: Vec<_> = others.collect();
    let manifest = format!(
        "[package]\nname = \"readme\"\nedition = \"2024\"\n\n{}\n{dependency}\n\n{patch}\n[workspace]\n\n{PROFILE}",
        others.join("\n")
    );
    fs::create_dir_all(dir.join("src"))?;
    fs::write(dir.join("Cargo.toml"), manifest)?;
    fs::write(dir.join("src/main.rs"), block(readme, "```rust,no_run")?)?;
    // Use the dependency versions that the workspace was tested with.
    fs::copy(root.join("Cargo.lock"), dir.join("Cargo.lock"))?;
    Ok(())
}

fn compile(target: &Path, dir: &Path, depth: Depth) -> Result<()> {
    let mut compile = cargo();
    compile.arg(if depth == Depth::Check { "check" } else { "build" });
    compile.arg("--quiet").current_dir(dir).stdin(Stdio::null());
    run(compile.env("CARGO_TARGET_DIR", target))
}

/// The first code block that begins with `fence`.
fn block<'t>(text: &'t str, fence: &str) -> Result<&'t str> {
    let after = text.split_once(fence).and_then(|(_, rest)| rest.split_once('\n'));
    let Some((code, _)) = after.and_then(|(_, rest)| rest.split_once("\n```")) else {
        bail!("the README has no block {fence}");
    };
    Ok(code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_of_the_readme_is_found() -> Result<()> {
        let readme = fs::read_to_string(Workspace::load()?.root.join("README.md"))?;
        assert!(block(&readme, "```toml")?.starts_with("[dependencies]"));
        assert!(block(&readme, "```rust,no_run")?.contains("async fn main()"));
        assert!(block(&readme, "```cobol").is_err());
        Ok(())
    }
}
