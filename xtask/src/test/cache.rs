//! Keeps the built dependencies in the user's cache, so that a new clone compiles only our crates.
//!
//! Each checkout still builds in its own `target`, which begins as a copy of the cache. A shared build directory would
//! be wrong: cargo judges our crates by file times, and would take the library of another checkout for fresh. The
//! cache has only crates from a registry, whose sources never change.
//!
//! It holds the dependencies of one build, which bounds its size. Cargo ignores those that no longer fit.

use std::{
    collections::BTreeSet,
    env,
    fs::{self, File},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};

use super::build::{Build, Dependencies, PROFILE};

/// The directories in which cargo has an entry `NAME-HASH` for each thing that it builds.
const PARTS: [&str; 3] = [".fingerprint", "build", "deps"];

/// The cache, and the build directory of this checkout.
#[derive(Debug)]
pub(super) struct Cache {
    /// `None` for a user without a home.
    directory: Option<PathBuf>,
    build_directory: PathBuf,
}

impl Cache {
    pub(super) fn of_user(build: &Build) -> Self {
        let given = env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
        let given = given.filter(|path| path.is_absolute());
        let caches = given.or_else(|| Some(env::home_dir()?.join(".cache")));
        Self {
            directory: caches.map(|caches| caches.join("catga-build")),
            build_directory: build.workspace.build_directory.join(PROFILE),
        }
    }

    /// Creates the build directory from the cache, if this checkout has none.
    pub(super) fn restore(&self) {
        if self.build_directory.exists() {
            return;
        }
        self.with_lock(|saved| {
            if saved.exists() {
                println!("copying the built dependencies from {}", saved.display());
                replace(&self.build_directory, saved, &hashes_in(saved))?;
            }
            Ok(())
        });
    }

    /// Replaces the content of the cache by `used`, unless it has them all.
    pub(super) fn save(&self, used: &Dependencies) {
        let hashes = used.paths.iter().filter_map(|path| self.hash_of_path(path));
        let hashes: BTreeSet<_> = hashes.collect();
        self.with_lock(|saved| {
            if used.has_compiled || !hashes.is_subset(&hashes_in(saved)) {
                println!("copying the built dependencies to {}", saved.display());
                replace(saved, &self.build_directory, &hashes)?;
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

    /// Finds the hash in a path such as `target/suite/build/ring-0123456789abcdef/out`.
    fn hash_of_path(&self, path: &Path) -> Option<String> {
        let entry = path.strip_prefix(&self.build_directory).ok()?.iter().nth(1)?;
        hash_of_entry(Path::new(entry))
    }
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
    use std::{process::Command, time::UNIX_EPOCH};

    use super::*;
    use crate::{
        step::{cargo, read},
        test::build::{Built, Compiler, Scope},
        workspace::Workspace,
    };

    /// Writes a checkout whose only test is called `test_name`. Its sources are older than any build.
    fn checkout(directory: &Path, test_name: &str) -> Result<Build> {
        // This program needs anyhow too, so cargo has its source. It has a build script.
        let manifest = format!(
            "[package]\nname = 'sample'\nedition = '2024'\n[workspace]\n\
             [lib]\npath = 'lib.rs'\n[dependencies]\nanyhow = '1'\n\
             [profile.{PROFILE}]\ninherits = 'dev'\n"
        );
        fs::create_dir(directory)?;
        fs::write(directory.join("Cargo.toml"), manifest)?;
        fs::write(directory.join("lib.rs"), format!("#[test] fn {test_name}() {{}}"))?;
        File::open(directory.join("lib.rs"))?.set_modified(UNIX_EPOCH)?;
        read(cargo().args(["generate-lockfile", "--offline"]).current_dir(directory))?;
        let workspace = Workspace::load_at(directory)?;
        Ok(Build { scope: Scope::Workspace, compiler: Compiler::Plain, workspace })
    }

    fn build_with_cache(build: &Build, directory: &Path) -> Result<Built> {
        let cache = Cache { directory: Some(directory.to_owned()), ..Cache::of_user(build) };
        cache.restore();
        let built = build.unit_tests(&build.workspace.members[0])?;
        cache.save(&built.dependencies);
        Ok(built)
    }

    #[test]
    fn a_second_clone_compiles_no_dependency_and_tests_its_own_code() -> Result<()> {
        let root = tempfile::tempdir()?;
        let cache = root.path().join("cache");
        let first = checkout(&root.path().join("first"), "of_the_first")?;
        let second = checkout(&root.path().join("second"), "of_the_second")?;
        assert!(build_with_cache(&first, &cache)?.dependencies.has_compiled);
        fs::remove_dir_all(&first.workspace.root)?;

        let built = build_with_cache(&second, &cache)?;
        assert!(!built.dependencies.has_compiled);
        let tests = read(Command::new(&built.programs[0].executable).arg("--list"))?;
        assert!(tests.starts_with("of_the_second"), "{tests}");
        for part in PARTS {
            for entry in fs::read_dir(cache.join("dependencies").join(part))? {
                let name = entry?.file_name();
                assert!(name.to_string_lossy().contains("anyhow"), "{name:?}");
            }
        }
        Ok(())
    }

    #[test]
    fn the_cache_keeps_only_the_last_build() -> Result<()> {
        let root = tempfile::tempdir()?;
        let cache = root.path().join("cache");
        let former = cache.join("dependencies/deps/libformer-0123456789abcdef.rlib");
        for part in PARTS {
            fs::create_dir_all(cache.join("dependencies").join(part))?;
        }
        fs::write(&former, "")?;
        build_with_cache(&checkout(&root.path().join("clone"), "one")?, &cache)?;
        assert!(!former.exists());
        Ok(())
    }

    #[test]
    fn a_cache_that_cannot_be_written_fails_no_build() -> Result<()> {
        let root = tempfile::tempdir()?;
        let file = root.path().join("file");
        fs::write(&file, "")?;
        let built = build_with_cache(&checkout(&root.path().join("clone"), "one")?, &file)?;
        assert_eq!(built.programs.len(), 1);
        Ok(())
    }
}
