//! `cargo xtask package`: packages the crates, and tries them as a user would, outside of the clone. It then does
//! the same with the last commit as a Git dependency.

mod shop;

use std::{
    fmt::Write as _,
    fs,
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail, ensure};

use crate::{
    step::{Step, cargo, run, run_all},
    workspace::Workspace,
};

pub(crate) fn run_steps() -> Result<()> {
    run_all([step(Depth::Build)], drop)
}

/// How far the packages are tried.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Runs `cargo check` on the README's program, with the packages and the versions of our lock file.
    Check,
    /// Also runs the program of `catga new`. Takes the newest versions of all dependencies, as a user does.
    Build,
}

pub(crate) fn step(depth: Depth) -> Step {
    Step::check("packages", move || {
        let workspace = Workspace::load()?;
        let packaged = tempfile::tempdir()?;
        replace_registry(&workspace, packaged.path())?;
        let version = format!("version = \"{VERSION}\"");
        if depth == Depth::Check {
            let dir = packaged.path();
            write_readme_program(&workspace.root, dir, &format!("catga = {{ {version} }}"))?;
            fs::copy(workspace.root.join("Cargo.lock"), dir.join("Cargo.lock"))?;
            return run(cargo_in(&workspace, dir).arg("check"));
        }
        try_source(&workspace, packaged.path(), &version, &[])?;
        let url = format!("file://{}", workspace.root.display());
        try_source(
            &workspace,
            tempfile::tempdir()?.path(),
            &format!("git = {url:?}"),
            &["--git", &url],
        )
    })
}

/// The version that all crates of the workspace share.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Builds the README's program and `catga` from `source`, and then tries the program of `catga new`, unchanged.
fn try_source(workspace: &Workspace, dir: &Path, source: &str, options: &[&str]) -> Result<()> {
    println!("--- catga = {{ {source} }}");
    let (readme, shop, built) =
        (dir.join("readme"), dir.join("shop"), workspace.target.join("debug"));
    // `catga-fleet` brings the CLI, with the features of the shop. `cargo install` would compile all crates again.
    let dependencies = format!("catga = {{ {source} }}\ncatga-fleet = {{ {source} }}");
    write_readme_program(&workspace.root, &readme, &dependencies)?;
    run(cargo_in(workspace, &readme).args(["build", "-p", "readme", "-p", "catga-cli"]))?;
    run(Command::new(built.join("catga")).args(["new", "shop"]).args(options).current_dir(dir))?;
    let manifest = fs::read_to_string(shop.join("Cargo.toml"))?;
    ensure!(manifest.contains(&dependencies), "the new program lacks `{source}`:\n{manifest}");
    run(cargo_in(workspace, &shop).arg("build"))?;
    shop::take_order(&built.join("shop"), &shop)
}

/// Lets the programs below `dir` find the packages as if they were on crates.io.
fn replace_registry(workspace: &Workspace, dir: &Path) -> Result<()> {
    // Always the same path, so that each run replaces the artifacts of the last.
    let packages = workspace.target.join("unpacked");
    if packages.exists() {
        fs::remove_dir_all(&packages)?;
    }
    unpack(workspace, &packages)?;
    let mut patch = "[patch.crates-io]\n".to_owned();
    for member in workspace.members.iter().filter(|member| member.is_published) {
        let path = packages.join(format!("{}-{VERSION}", member.name));
        writeln!(patch, "{} = {{ path = {path:?} }}", member.name)?;
    }
    fs::create_dir(dir.join(".cargo"))?;
    Ok(fs::write(dir.join(".cargo/config.toml"), patch)?)
}

/// Packages the published crates and unpacks them into `dir`.
fn unpack(workspace: &Workspace, dir: &Path) -> Result<()> {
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
    Ok(())
}

/// Writes the program of the README into `dir`, with `ours` in place of its line for catga.
fn write_readme_program(root: &Path, dir: &Path, ours: &str) -> Result<()> {
    let readme = fs::read_to_string(root.join("README.md"))?;
    let others = block(&readme, "```toml")?.lines().filter(|line| !line.starts_with("catga"));
    let others = others.collect::<Vec<_>>().join("\n");
    // The rest is the manifest of the shop, so that both programs share their compiled dependencies.
    let template = fs::read_to_string(root.join("crates/cli/template/Cargo.toml.in"))?;
    let find = |table| template.find(table).with_context(|| format!("the template has no {table}"));
    let head = template[..find("[dependencies]")?].replace("{{name}}", "readme");
    let profile = &template[find("[profile.dev]")?..];
    fs::create_dir_all(dir.join("src"))?;
    fs::write(dir.join("Cargo.toml"), [&head, &others, ours, profile].join("\n"))?;
    Ok(fs::write(dir.join("src/main.rs"), block(&readme, "```rust,no_run")?)?)
}

fn cargo_in(workspace: &Workspace, dir: &Path) -> Command {
    let mut cargo = cargo();
    cargo.arg("--quiet").current_dir(dir).stdin(Stdio::null());
    cargo.env("CARGO_TARGET_DIR", &workspace.target);
    cargo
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

    #[test]
    fn our_crates_require_each_other_exactly() {
        let ours = include_str!("../../Cargo.toml").lines().filter(|it| it.starts_with("catga"));
        for line in ours.filter(|it| it.contains("version")) {
            assert!(line.contains(&format!("version = \"={VERSION}\"")), "{line}");
        }
    }
}
