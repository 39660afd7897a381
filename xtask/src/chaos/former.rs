//! Builds the order cluster of an earlier commit, from which a run upgrades.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::step::{self, cargo};

/// The sources of a commit.
#[derive(Debug)]
pub(super) struct Former(PathBuf);

impl Former {
    /// Unpacks `commit` of the repository at `root` below `target`, unless an earlier run has done so.
    pub(super) fn unpack(root: &Path, target: &Path, commit: &str) -> Result<Self> {
        let dir = target.join("former").join(resolve(root, commit)?);
        let (Some(hash), false) = (dir.file_name(), dir.exists()) else { return Ok(Self(dir)) };
        // Renamed at the end, so that no run builds what an interrupted one has left.
        let (partial, archive) = (dir.with_extension("partial"), dir.with_extension("tar"));
        fs::create_dir_all(&partial).with_context(|| format!("make {}", partial.display()))?;
        step::run(git(root).args(["archive", "--output"]).arg(&archive).arg(hash))?;
        step::run(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&partial))?;
        fs::remove_file(&archive).with_context(|| format!("remove {}", archive.display()))?;
        fs::rename(&partial, &dir).with_context(|| format!("make {}", dir.display()))?;
        Ok(Self(dir))
    }

    /// Builds the program in release mode, and returns its path.
    pub(super) fn build(&self) -> Result<PathBuf> {
        // In a shared directory, cargo would mistake the crates of one commit for those of the other.
        let target = self.0.join("target");
        let mut build = cargo();
        build.args(["build", "--release", "--locked", "--package", "order-cluster"]);
        step::run(build.arg("--target-dir").arg(&target).current_dir(&self.0))?;
        Ok(target.join("release/order-cluster"))
    }
}

/// Returns the whole hash of `commit`.
fn resolve(root: &Path, commit: &str) -> Result<String> {
    let parse = |arguments: &[&str]| -> Result<Option<String>> {
        let output = git(root).arg("rev-parse").args(arguments).output();
        let output = output.context("cannot start git")?;
        let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        Ok(output.status.success().then_some(text))
    };
    if let Some(hash) = parse(&["--verify", "--end-of-options", &format!("{commit}^{{commit}}")])? {
        return Ok(hash);
    }
    match parse(&["--is-shallow-repository"])?.as_deref() {
        Some("true") => bail!("this shallow clone lacks `{commit}`; run `git fetch --unshallow`"),
        Some(_) => bail!("`{commit}` is no commit of this repository"),
        None => bail!("cannot find `{commit}`: git reads no repository in {}", root.display()),
    }
}

fn git(root: &Path) -> Command {
    let mut git = Command::new("git");
    // A hook sets these variables for its own repository.
    git.current_dir(root).env_remove("GIT_DIR").env_remove("GIT_INDEX_FILE");
    git
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_unpacked_and_a_missing_one_is_explained() {
        let dir = tempfile::tempdir().expect("a directory");
        let (root, target) = (dir.path(), dir.path().join("target"));
        let run = |line: &str| {
            let user = "-c user.name=A -c user.email=a@example.com -c commit.gpgsign=false";
            step::run(git(root).args(user.split(' ')).args(line.split(' '))).expect("git runs");
        };
        run("init --quiet");
        for text in ["old", "new"] {
            fs::write(root.join("file"), text).expect("written");
            run("add file");
            run("commit --quiet --message change");
        }
        let old = resolve(root, "HEAD~").expect("a commit");
        for _ in 0..2 {
            let former = Former::unpack(root, &target, &old[..8]).expect("unpacked");
            assert_eq!(fs::read_to_string(former.0.join("file")).expect("a file"), "old");
        }
        let error = |root, commit| resolve(root, commit).expect_err("no commit").to_string();
        assert!(error(root, "--all").contains("no commit"));
        run("clone --quiet --no-local --depth 1 . shallow");
        let shallow = root.join("shallow");
        assert!(error(&shallow, &old).contains("git fetch --unshallow"));
    }
}
