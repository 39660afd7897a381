//! Finds and installs the pinned packages of npm.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::{env, fs, iter};

use anyhow::{Result, ensure};
use tempfile::TempDir;

use crate::install::{find_or_install, has, run, say, staged};
use crate::program::private_directory;
use crate::{Missing, NODE};

const FILES: [(&str, &str); 3] = [
    (".npmrc", include_str!("npm/.npmrc")),
    ("package.json", include_str!("npm/package.json")),
    ("package-lock.json", include_str!("npm/package-lock.json")),
];

/// A command for npm, after installing Node.js if it is missing.
///
/// # Errors
/// When either is [`Missing`].
pub fn npm() -> Result<Command> {
    let (node, path) = (NODE.install_if_missing()?, env::var_os("PATH").unwrap_or_default());
    ensure!(
        node.join("npm").is_file() || has("npm"),
        Missing::noted("npm is missing: install what Debian calls `npm`".to_owned())
    );
    let mut npm = Command::new("npm");
    npm.env("PATH", env::join_paths(iter::once(node).chain(env::split_paths(&path)))?);
    npm.stdin(Stdio::null());
    Ok(npm)
}

/// Returns the program `node`, and a new directory whose scripts can import the packages.
pub(crate) fn node_with_packages() -> Result<(PathBuf, TempDir)> {
    let node = NODE.directory()?.join("node");
    let missing = "oidc-provider and openapi-typescript are missing: run `cargo xtask test` with npm in the path";
    ensure!(directory().is_dir(), Missing::noted(missing.to_owned()));
    let dir = tempfile::tempdir()?;
    symlink(directory().join("node_modules"), dir.path().join("node_modules"))?;
    Ok((node, dir))
}

pub(crate) fn install_if_missing() -> Result<()> {
    find_or_install(node_with_packages, install).map(drop)
}

fn install() -> Result<()> {
    let mut npm = npm()?;
    say(&format!("installing packages of npm for the tests in {}", directory().display()));
    staged(&directory(), |dir| {
        FILES.iter().try_for_each(|(name, text)| fs::write(dir.join(name), text))?;
        run(npm.args(["ci", "--ignore-scripts", "--loglevel=error"]).current_dir(dir))
    })
}

/// It changes with the pins.
fn directory() -> PathBuf {
    let mut hasher = DefaultHasher::new();
    FILES.hash(&mut hasher);
    private_directory().join(format!("npm-{:016x}", hasher.finish()))
}
