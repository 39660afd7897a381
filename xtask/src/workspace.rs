//! The crates of the workspace and their dependencies, from `cargo metadata`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::step::{cargo_with, read};

/// The crates of the workspace.
#[derive(Debug)]
pub(crate) struct Workspace {
    /// Directory to which all other paths are relative.
    pub(crate) root: PathBuf,
    /// The target directory of cargo.
    pub(crate) target: PathBuf,
    /// Where cargo has its intermediate files. Unless the user has set `build.build-dir`, it is `target`.
    pub(crate) build_directory: PathBuf,
    pub(crate) members: Vec<Member>,
}

/// A crate.
#[derive(Debug)]
pub(crate) struct Member {
    /// The name of its package.
    pub(crate) name: String,
    /// False if it has `publish = false`.
    pub(crate) is_published: bool,
    /// Its `Cargo.toml`, relative to the root, with `/` on every system.
    pub(crate) path: String,
    /// The text of its `Cargo.toml`.
    pub(crate) manifest: String,
    /// The packages that it depends on, without dev and build dependencies.
    pub(crate) imports: Vec<String>,
    pub(crate) targets: Vec<Target>,
}

/// A library, binary or test program of a crate.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    /// False if it has `test = false`. A library or binary then has no unit tests, and a test program needs servers.
    pub(crate) is_tested: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Library,
    Bin,
    Test,
}

impl Workspace {
    /// Runs `cargo metadata` without resolving dependencies, so that it downloads nothing and keeps
    /// `Cargo.lock` unchanged.
    pub(crate) fn load() -> Result<Self> {
        Self::load_at(Path::new("."))
    }

    /// As [`load`](Self::load), for the workspace that contains `directory`.
    pub(crate) fn load_at(directory: &Path) -> Result<Self> {
        let metadata =
            read(cargo_with("metadata --no-deps --format-version 1").current_dir(directory))?;
        Self::parse(metadata.as_bytes())
    }

    fn parse(metadata: &[u8]) -> Result<Self> {
        let metadata: Metadata =
            serde_json::from_slice(metadata).context("cannot read the answer of cargo metadata")?;
        let root = metadata.workspace_root;
        let members = metadata
            .packages
            .into_iter()
            .map(|package| Member::read(&root, package))
            .collect::<Result<_>>()?;
        let Metadata { target_directory, build_directory, .. } = metadata;
        Ok(Self { root, target: target_directory, build_directory, members })
    }
}

impl Member {
    pub(crate) fn has_library(&self) -> bool {
        self.targets.iter().any(|target| target.kind == Kind::Library)
    }

    /// Its library and binaries, as far as they have unit tests.
    pub(crate) fn unit_tests(&self) -> impl Iterator<Item = &Target> {
        self.targets.iter().filter(|target| target.is_tested && target.kind != Kind::Test)
    }

    fn read(root: &Path, package: Package) -> Result<Self> {
        let at = &package.manifest_path;
        let manifest =
            fs::read_to_string(at).with_context(|| format!("cannot read {}", at.display()))?;
        let imports = package.dependencies.into_iter().filter(|import| import.kind.is_none());
        Ok(Self {
            targets: package.targets.into_iter().filter_map(Target::read).collect(),
            name: package.name,
            is_published: package.publish.is_none_or(|registries| !registries.is_empty()),
            path: relative(root, at),
            manifest,
            imports: imports.map(|import| import.name).collect(),
        })
    }
}

impl Target {
    /// Returns `None` for build scripts and examples.
    fn read(target: PackageTarget) -> Option<Self> {
        let kind = match target.kind.first()?.as_str() {
            "lib" | "proc-macro" => Kind::Library,
            "bin" => Kind::Bin,
            "test" => Kind::Test,
            _ => return None,
        };
        Some(Self { name: target.name, kind, is_tested: target.test })
    }
}

/// Returns a path relative to the root, as findings print it.
pub(crate) fn relative(root: &Path, path: &Path) -> String {
    let path = path.strip_prefix(root).unwrap_or(path);
    path.to_string_lossy().replace('\\', "/")
}

#[derive(Debug, Deserialize)]
struct Metadata {
    workspace_root: PathBuf,
    target_directory: PathBuf,
    build_directory: PathBuf,
    packages: Vec<Package>,
}

#[derive(Debug, Deserialize)]
struct Package {
    name: String,
    /// The registries that may get the package. `None` allows all.
    publish: Option<Vec<String>>,
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
    targets: Vec<PackageTarget>,
}

#[derive(Debug, Deserialize)]
struct PackageTarget {
    name: String,
    kind: Vec<String>,
    test: bool,
}

#[derive(Debug, Deserialize)]
struct Dependency {
    name: String,
    /// `None` for normal dependencies, otherwise `dev` or `build`.
    kind: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dev_dependencies_are_not_imports() {
        let workspace = Workspace::load().unwrap();
        let us = workspace.members.iter().find(|member| member.name == "xtask").unwrap();
        assert_eq!(us.path, "xtask/Cargo.toml");
        assert!(us.imports.iter().any(|it| it == "anyhow"), "{:?}", us.imports);
        let facade = workspace.members.iter().find(|member| member.name == "catga").unwrap();
        assert!(facade.imports.iter().all(|it| it != "proptest"), "{:?}", facade.imports);
    }

    #[test]
    fn published_crates_import_only_published_ones() {
        let members = Workspace::load().unwrap().members;
        let (published, private): (Vec<&Member>, Vec<&Member>) =
            members.iter().partition(|it| it.is_published);
        assert!(published.iter().any(|it| it.name == "catga"));
        assert!(private.iter().any(|it| it.name == "xtask"));
        for member in published {
            for import in &member.imports {
                let is_private = private.iter().any(|it| it.name == *import);
                assert!(!is_private, "{} imports {import}", member.name);
            }
        }
    }
}
