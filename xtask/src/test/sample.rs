//! A tiny checkout, for the tests of builds.

use std::{
    fs::{self, File},
    path::Path,
    time::UNIX_EPOCH,
};

use anyhow::Result;

use super::{
    build::{Build, Built, Compiler, PROFILE, Scope},
    cache::Cache,
    directory, runner,
};
use crate::{
    step::{cargo_with, read},
    workspace::Workspace,
};

/// A package with a library, the test program `plain`, and the program `with_server`, which has `test = false`.
#[derive(Debug)]
pub(super) struct Sample {
    pub(super) build: Build,
}

impl Sample {
    /// Creates `directory`. The library has this `source`, which is older than any build.
    pub(super) fn write(directory: &Path, source: &str) -> Result<Self> {
        // xtask needs anyhow too, so cargo has its source. It has a build script.
        let manifest = format!(
            "[package]\nname = 'sample'\nedition = '2024'\n[workspace]\n\
             [lib]\npath = 'lib.rs'\n\
             [[test]]\nname = 'plain'\npath = 'plain.rs'\n\
             [[test]]\nname = 'with_server'\npath = 'with_server.rs'\ntest = false\n\
             [dependencies]\nanyhow = '1'\n\
             [profile.{PROFILE}]\ninherits = 'dev'\n"
        );
        fs::create_dir(directory)?;
        fs::write(directory.join("Cargo.toml"), manifest)?;
        fs::write(directory.join("plain.rs"), "")?;
        fs::write(directory.join("with_server.rs"), "")?;
        fs::write(directory.join("lib.rs"), source)?;
        File::open(directory.join("lib.rs"))?.set_modified(UNIX_EPOCH)?;
        read(cargo_with("generate-lockfile --offline").current_dir(directory))?;
        let mut workspace = Workspace::load_at(directory)?;
        // The user may have one target directory for all workspaces.
        workspace.target = directory.join("target");
        workspace.build_directory = directory.join("target");
        Ok(Self { build: Build { scope: Scope::Workspace, compiler: Compiler::Plain, workspace } })
    }

    /// Builds them as a run does, with this `cache`.
    pub(super) fn build_unit_tests(&self, cache: &Cache) -> Result<Built> {
        let workspace = &self.build.workspace;
        let _claim = directory::claim(workspace, cache)?;
        let built = self.build.unit_tests(&workspace.members[0])?;
        cache.save(&directory::of(workspace), &built.dependencies);
        Ok(built)
    }
}

pub(super) fn test_names(built: &Built) -> Result<Vec<String>> {
    Ok(runner::list(&built.programs)?.into_iter().map(|test| test.name).collect())
}
