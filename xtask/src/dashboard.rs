//! `cargo xtask dashboard`: builds the page whose files the nodes embed. Also the steps that test it.
//!
//! The built files are committed, so that `cargo run` needs no Node.js. [`STAMP`] ties them to their sources.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};
use xxhash_rust::xxh3::Xxh3;

use crate::{
    step::run,
    workspace::{Workspace, relative},
};

/// The file with the hashes of the last build.
pub(crate) const STAMP: &str = "dashboard/built.txt";

/// All that the build reads.
const SOURCES: [&str; 7] = [
    "dashboard/index.html",
    "dashboard/package-lock.json",
    "dashboard/public",
    "dashboard/src",
    "dashboard/svelte.config.js",
    "dashboard/tsconfig.json",
    "dashboard/vite.config.ts",
];

const FILES: &str = "crates/dashboard/files";

pub(crate) fn build() -> Result<()> {
    let page = Page::with_packages()?;
    // A source that is saved during the build must leave the stamp stale.
    let sources = hash(&page.root, &SOURCES)?;
    run(&mut page.npm("run build")?)?;
    fs::write(page.root.join(STAMP), stamp(&page.root, sources)?)
        .with_context(|| format!("cannot write {STAMP}"))
}

/// Returns true if the committed files were built from the present sources.
pub(crate) fn is_built(root: &Path) -> Result<bool> {
    let written = fs::read_to_string(root.join(STAMP)).unwrap_or_default();
    Ok(written == stamp(root, hash(root, &SOURCES)?)?)
}

/// Installs what [`test`] needs.
pub(crate) fn install_tools() -> Result<()> {
    catga_servers::install_chromium_if_missing()?;
    Page::with_packages().map(drop)
}

/// Runs the linter and the type checker of the page.
pub(crate) fn check_sources() -> Result<()> {
    let page = Page::with_packages()?;
    ["run lint", "run check"].into_iter().try_for_each(|script| run(&mut page.npm(script)?))
}

/// Drives the files that `order_saga` embeds in a browser.
pub(crate) fn test(order_saga: &Path) -> Result<()> {
    catga_servers::install_chromium_if_missing()?;
    let mut tests = Page::with_packages()?.npm("test")?;
    tests.env("PROMTOOL_BIN", catga_servers::PROMTOOL.directory()?);
    run(tests.env("ORDER_SAGA", order_saga).env_remove("DASHBOARD_FILES"))
}

struct Page {
    root: PathBuf,
}

impl Page {
    /// Installs Node.js and the packages of the lock file, unless they are there.
    fn with_packages() -> Result<Self> {
        let page = Self { root: Workspace::load()?.root };
        let lock = hash(&page.root, &["dashboard/package-lock.json"])?.to_string();
        let installed = page.root.join("dashboard/node_modules/.installed");
        if fs::read_to_string(&installed).unwrap_or_default() != lock {
            run(&mut page.npm("ci --ignore-scripts --loglevel=error")?)?;
            fs::write(&installed, lock)
                .with_context(|| format!("cannot write {}", installed.display()))?;
        }
        Ok(page)
    }

    fn npm(&self, line: &str) -> Result<Command> {
        let mut npm = catga_servers::npm()?;
        npm.args(line.split(' ')).current_dir(self.root.join("dashboard"));
        Ok(npm)
    }
}

fn stamp(root: &Path, sources: u128) -> Result<String> {
    let files = hash(root, &[FILES])?;
    Ok(format!(
        "# Written by `cargo xtask dashboard`.\nsources {sources:032x}\nfiles {files:032x}\n"
    ))
}

/// Hashes the names and contents of the files at or below `paths`, without tests, types and hidden files.
fn hash(root: &Path, paths: &[&str]) -> Result<u128> {
    let (mut open, mut files): (Vec<_>, _) =
        (paths.iter().map(|it| root.join(it)).collect(), Vec::new());
    while let Some(path) = open.pop() {
        let name = relative(root, &path);
        if path.is_dir() {
            for entry in fs::read_dir(&path).with_context(|| format!("cannot read {name}"))? {
                open.push(entry?.path());
            }
        } else if !(name.contains("/.") || name.ends_with(".test.ts") || name.ends_with(".d.ts")) {
            files.push((name, path));
        }
    }
    files.sort();
    let mut hash = Xxh3::new();
    for (name, path) in files {
        let content = fs::read(path).with_context(|| format!("cannot read {name}"))?;
        hash.update(format!("{name} {}\n", content.len()).as_bytes());
        hash.update(&content);
    }
    Ok(hash.digest128())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_source_or_built_file_needs_a_build_and_a_changed_test_does_not() -> Result<()> {
        for (changed, is_still_built) in [
            ("dashboard/src/lib/a.ts", false),
            ("dashboard/src/new.svelte", false),
            ("dashboard/package-lock.json", false),
            ("crates/dashboard/files/dashboard.js", false),
            ("dashboard/src/lib/a.test.ts", true),
            ("dashboard/node_modules/a/index.js", true),
        ] {
            let dir = tempfile::tempdir()?;
            let (root, built) = (dir.path(), "crates/dashboard/files/dashboard.js");
            let write = |name: &str, text: &str| {
                let path = root.join(name);
                path.parent().map_or(Ok(()), fs::create_dir_all)?;
                fs::write(path, text)
            };
            let files = SOURCES.into_iter().filter(|it| *it != "dashboard/src");
            for name in files.chain(["dashboard/src/lib/a.ts", built]) {
                write(name, "old")?;
            }
            assert!(!is_built(root)?);
            write(STAMP, &stamp(root, hash(root, &SOURCES)?)?)?;
            write(changed, "new")?;
            assert_eq!(is_built(root)?, is_still_built, "{changed}");
        }
        Ok(())
    }
}
