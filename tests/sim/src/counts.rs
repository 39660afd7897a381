//! The file of `--counts`. It adds up campaigns of one commit and one scenario, and refuses all others.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use catga_sim::Coverage;
use serde::{Deserialize, Serialize};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Source {
    commit: String,
    scenario: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CountsFile {
    #[serde(skip)]
    path: PathBuf,
    source: Source,
    failed_seeds: Vec<u64>,
    counts: Coverage,
}

impl CountsFile {
    /// Reads the file, or creates an empty one.
    ///
    /// # Errors
    /// If it cannot be written, or has anything but counts of `commit` and `scenario`.
    pub(crate) fn open(path: &Path, commit: String, scenario: String) -> Result<Self> {
        let (source, name) = (Source { commit, scenario }, path.display());
        let opened = OpenOptions::new().append(true).create(true).open(path);
        opened.with_context(|| format!("cannot write {name}"))?;
        let text = fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
        let path = path.to_owned();
        if text.is_empty() {
            return Ok(Self {
                path,
                source,
                failed_seeds: Vec::new(),
                counts: Coverage::default(),
            });
        }
        let found: Self = serde_json::from_str(&text)
            .with_context(|| format!("{name} has no counts of this simulator; name a new file"))?;
        ensure!(
            found.source == source,
            "{name} has the counts of `{}` on commit {}, not of `{}` on {}; remove it, or name a new file",
            found.source.scenario,
            found.source.commit,
            source.scenario,
            source.commit
        );
        Ok(Self { path, ..found })
    }

    pub(crate) fn add(mut self, counts: Coverage, failed: impl Iterator<Item = u64>) -> Result<()> {
        self.counts += counts;
        self.failed_seeds.extend(failed);
        let text = serde_json::to_string_pretty(&self)? + "\n";
        fs::write(&self.path, text).with_context(|| format!("cannot write {}", self.path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_counts_of_the_same_commit_and_scenario_are_added() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("counts.json");
        let open = |commit: &str, how: &str| CountsFile::open(&path, commit.into(), how.into());
        for seed in [3, 4] {
            let file = open("abc", "--sagas").expect("the same source");
            file.add(Coverage::default(), [seed].into_iter()).expect("written");
        }
        assert_eq!(open("abc", "--sagas").expect("the same source").failed_seeds, [3, 4]);
        assert!(open("def", "--sagas").is_err() && open("abc", "--workload").is_err());
        fs::write(&path, r#"{"raft":{}}"#).expect("written");
        assert!(open("abc", "--sagas").is_err());
    }
}
