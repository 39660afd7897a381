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

/// The directories in which cargo has an entry `NAME-HASH` for each thing that it builds.
const PARTS: [&str; 3] = [".fingerprint", "build", "deps"];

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
                replace(build_directory, saved, &hashes_in(saved))?;
            }
            Ok(())
        });
    }

    /// Replaces the content of the cache by what a build has `used`, unless it has all of that.
    pub(super) fn save(&self, build_directory: &Path, used: &Dependencies) {
        let hashes = used.paths.iter().map(|path| hash_of_path(build_directory, path));
        // With `CARGO_BUILD_TARGET`, the libraries are in another directory. Such a build must not empty the cache.
        let Some(hashes) = hashes.collect::<Option<BTreeSet<_>>>() else { return };
        self.with_lock(|saved| {
            if used.has_compiled || !hashes.is_subset(&hashes_in(saved)) {
                println!("copying the built dependencies to {}", saved.display());
                replace(saved, build_directory, &hashes)?;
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

/// Finds the hash in a path such as `target/suite/build/ring-0123456789abcdef/out`.
fn hash_of_path(build_directory: &Path, path: &Path) -> Option<String> {
    let entry = path.strip_prefix(build_directory).ok()?.iter().nth(1)?;
    hash_of_entry(Path::new(entry))
}

/// Finds the hash in a name such as `libserde-0123456789abcdef.rlib`.
fn hash_of_entry(entry: &Path) -> Option<String> {
    let (_, hash) = entry.file_stem()?.to_str()?.rsplit_once('-')?;
    Some(hash.to_owned())
}

fn hashes_in(directory: &Path) -> BTreeSet<String> {
    let parts = PARTS.iter().filter_map(|part| fs::read_dir(directory.join(part)).ok());
    parts.flatten().flatten().filter_map(|entry| hash_of_entry(&entry.path())).collect()
}

/// Makes `target` a copy of the entries of `source` with these `hashes`. An interrupted copy leaves no `target`.
fn replace(target: &Path, source: &Path, hashes: &BTreeSet<String>) -> Result<()> {
    let partial = target.with_extension("partial");
    for old in [target, &partial] {
        if old.exists() {
            fs::remove_dir_all(old)?;
        }
    }
    let copied = copy_entries(source, &partial, hashes);
    if copied.is_err() {
        // The build needs the space. If this fails too, the next copy removes the rest.
        let _ = fs::remove_dir_all(&partial);
    }
    copied?;
    Ok(fs::rename(partial, target)?)
}

fn copy_entries(source: &Path, target: &Path, hashes: &BTreeSet<String>) -> Result<()> {
    for part in PARTS {
        fs::create_dir_all(target.join(part))?;
        for entry in fs::read_dir(source.join(part))? {
            let entry = entry?;
            if hash_of_entry(&entry.path()).is_some_and(|hash| hashes.contains(&hash)) {
                copy(&entry.path(), &target.join(part).join(entry.file_name()))
                    .with_context(|| format!("cannot copy {}", entry.path().display()))?;
            }
        }
    }
    Ok(())
}

/// Keeps the times of files, since cargo compiles a library again if it is older than one of its dependencies.
fn copy(source: &Path, target: &Path) -> Result<()> {
    let metadata = fs::metadata(source)?;
    if metadata.is_dir() {
        fs::create_dir(target)?;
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
        for part in PARTS {
            for entry in fs::read_dir(root.path().join("cache/dependencies").join(part))? {
                let name = entry?.file_name();
                assert!(name.to_string_lossy().contains("anyhow"), "{name:?}");
            }
        }
        Ok(())
    }

    #[test]
    fn the_cache_keeps_only_the_last_build() -> Result<()> {
        let root = tempfile::tempdir()?;
        let saved = root.path().join("cache/dependencies");
        for part in PARTS {
            fs::create_dir_all(saved.join(part))?;
        }
        let former = saved.join("deps/libformer-0123456789abcdef.rlib");
        fs::write(&former, "")?;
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
