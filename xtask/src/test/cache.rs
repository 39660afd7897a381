//! Keeps the built dependencies in the user's cache, so that a new clone compiles only our crates.
//!
//! Each checkout still builds in its own `target`, which begins as a copy of the cache. A shared build directory would
//! be wrong: cargo judges our crates by file times, and would take the library of another checkout for fresh. The
//! cache has only crates from a registry, whose sources never change.
//!
//! It holds the dependencies of one build, which bounds its size. Cargo ignores those that no longer fit.
//!
//! The cache is `catga-build` in `XDG_CACHE_HOME`, or else in `~/.cache`.

use std::{
    collections::BTreeSet,
    env,
    fs::{self, File},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};

use super::build::Dependencies;

/// The directory in which cargo has a *unit*, `NAME/HASH`, for each thing that it builds.
const UNITS: &str = "build";

/// The cache of one user.
#[derive(Debug)]
pub(super) struct Cache {
    /// `None` for a user without a home.
    directory: Option<PathBuf>,
}

impl Cache {
    pub(super) fn of_user() -> Self {
        let given = env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
        let given = given.filter(|path| path.is_absolute());
        let caches = given.or_else(|| Some(env::home_dir()?.join(".cache")));
        Self { directory: caches.map(|caches| caches.join("catga-build")) }
    }

    #[cfg(test)]
    pub(super) fn at(directory: &Path) -> Self {
        Self { directory: Some(directory.to_owned()) }
    }

    /// Creates `build_directory` as a copy of the cache, if that has something.
    pub(super) fn restore(&self, build_directory: &Path) {
        self.with_lock(|saved| {
            if saved.exists() {
                println!("copying the built dependencies from {}", saved.display());
                replace(build_directory, saved, &units_in(saved))?;
            }
            Ok(())
        });
    }

    /// Replaces the content of the cache by what a build has `used`, unless it has all of that.
    pub(super) fn save(&self, build_directory: &Path, used: &Dependencies) {
        let units = used.paths.iter().map(|path| unit_of(build_directory, path));
        // With `CARGO_BUILD_TARGET`, the libraries are in another directory. Such a build must not empty the cache.
        let Some(units) = units.collect::<Option<BTreeSet<_>>>() else { return };
        self.with_lock(|saved| {
            if used.has_compiled || !units.is_subset(&units_in(saved)) {
                println!("copying the built dependencies to {}", saved.display());
                replace(saved, build_directory, &units)?;
            }
            Ok(())
        });
    }

    /// Calls `work` with the directory of the saved files. A run needs no cache, so a full disk is only a warning.
    fn with_lock(&self, work: impl FnOnce(&Path) -> Result<()>) {
        let Some(directory) = &self.directory else { return };
        let locked = || {
            fs::create_dir_all(directory)?;
            let lock = File::create(directory.join("lock"))?;
            lock.lock()?;
            work(&directory.join("dependencies"))
        };
        if let Err(error) = locked() {
            println!("warning: cannot use the cache {}: {error:#}", directory.display());
        }
    }
}

/// Finds `ring/0123456789abcdef` in a path such as `target/suite/build/ring/0123456789abcdef/out`.
fn unit_of(build_directory: &Path, path: &Path) -> Option<PathBuf> {
    let inside = path.strip_prefix(build_directory.join(UNITS)).ok()?;
    Some(inside.iter().take(2).collect())
}

fn units_in(directory: &Path) -> BTreeSet<PathBuf> {
    let packages = fs::read_dir(directory.join(UNITS)).into_iter().flatten().flatten();
    let units = packages.flat_map(|package| fs::read_dir(package.path())).flatten().flatten();
    units.filter_map(|unit| unit_of(directory, &unit.path())).collect()
}

/// Makes `target` a copy of these `units` of `source`. An interrupted copy leaves no `target`.
fn replace(target: &Path, source: &Path, units: &BTreeSet<PathBuf>) -> Result<()> {
    let partial = target.with_extension("partial");
    for old in [target, &partial] {
        if old.exists() {
            fs::remove_dir_all(old)?;
        }
    }
    let copied = copy_units(source, &partial, units);
    if copied.is_err() {
        // The build needs the space. If this fails too, the next copy removes the rest.
        let _ = fs::remove_dir_all(&partial);
    }
    copied?;
    Ok(fs::rename(partial, target)?)
}

fn copy_units(source: &Path, target: &Path, units: &BTreeSet<PathBuf>) -> Result<()> {
    fs::create_dir_all(target)?;
    for unit in units {
        let path = source.join(UNITS).join(unit);
        copy(&path, &target.join(UNITS).join(unit))
            .with_context(|| format!("cannot copy {}", path.display()))?;
    }
    Ok(())
}

/// Keeps the times of files, since cargo compiles a library again if it is older than one of its dependencies.
fn copy(source: &Path, target: &Path) -> Result<()> {
    let metadata = fs::metadata(source)?;
    if metadata.is_dir() {
        fs::create_dir_all(target)?;
        for entry in fs::read_dir(source)? {
            let entry = entry?;
            copy(&entry.path(), &target.join(entry.file_name()))?;
        }
    } else {
        fs::copy(source, target)?;
    }
    Ok(File::open(target)?.set_modified(metadata.modified()?)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::sample::{self, Sample};

    #[test]
    fn a_second_clone_compiles_no_dependency_and_tests_its_own_code() -> Result<()> {
        let root = tempfile::tempdir()?;
        let cache = Cache::at(&root.path().join("cache"));
        let first = Sample::write(&root.path().join("first"), "#[test] fn of_the_first() {}")?;
        let second = Sample::write(&root.path().join("second"), "#[test] fn of_the_second() {}")?;
        assert!(first.build_unit_tests(&cache)?.dependencies.has_compiled);
        fs::remove_dir_all(&first.build.workspace.root)?;

        let built = second.build_unit_tests(&cache)?;
        assert!(!built.dependencies.has_compiled);
        assert_eq!(sample::test_names(&built)?, ["of_the_second"]);
        let saved = units_in(&root.path().join("cache/dependencies"));
        assert!(saved.iter().all(|unit| unit.starts_with("anyhow")), "{saved:?}");
        Ok(())
    }

    #[test]
    fn the_cache_keeps_only_the_last_build() -> Result<()> {
        let root = tempfile::tempdir()?;
        let saved = root.path().join("cache/dependencies");
        let former = saved.join("build/former/0123456789abcdef");
        fs::create_dir_all(&former)?;
        let clone = Sample::write(&root.path().join("clone"), "")?;
        clone.build_unit_tests(&Cache::at(&root.path().join("cache")))?;
        assert!(saved.exists() && !former.exists());
        Ok(())
    }

    #[test]
    fn a_cache_that_cannot_be_written_fails_no_build() -> Result<()> {
        let root = tempfile::tempdir()?;
        let file = root.path().join("file");
        fs::write(&file, "")?;
        let clone = Sample::write(&root.path().join("clone"), "")?;
        assert_eq!(clone.build_unit_tests(&Cache::at(&file))?.programs.len(), 1);
        Ok(())
    }
}
