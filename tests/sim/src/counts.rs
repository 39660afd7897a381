//! The file of `--counts`. It adds up campaigns of one commit and one scenario, and refuses all others.
//! No seed counts twice.

use std::fs::{self, OpenOptions};
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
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
    #[serde(default)]
    seeds: Vec<Range<u64>>,
    failed_seeds: Vec<u64>,
    counts: Coverage,
}

impl CountsFile {
    /// Reads the file, or creates an empty one.
    ///
    /// # Errors
    /// If it cannot be written, or has anything but counts of `commit` and `scenario`, or has one of `seeds`.
    pub(crate) fn open(
        path: &Path,
        commit: String,
        scenario: String,
        seeds: Range<u64>,
    ) -> Result<Self> {
        let (source, name) = (Source { commit, scenario }, path.display());
        let opened = OpenOptions::new().append(true).create(true).open(path);
        opened.with_context(|| format!("cannot write {name}"))?;
        let text = fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
        let path = path.to_owned();
        if text.is_empty() {
            return Ok(Self {
                path,
                source,
                seeds: vec![seeds],
                failed_seeds: Vec::new(),
                counts: Coverage::default(),
            });
        }
        let mut found: Self = serde_json::from_str(&text)
            .with_context(|| format!("{name} has no counts of this simulator; name a new file"))?;
        ensure!(
            found.source == source,
            "{name} has the counts of `{}` on commit {}, not of `{}` on {}; remove it, or name a new file",
            found.source.scenario,
            found.source.commit,
            source.scenario,
            source.commit
        );
        if found.seeds.iter().any(|it| it.start < seeds.end && seeds.start < it.end) {
            let next = found.seeds.iter().map(|it| it.end).max().unwrap_or_default();
            bail!("{name} has counted some of these seeds; go on with `--from {next}`");
        }
        found.seeds.push(seeds);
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
    fn only_new_seeds_of_the_same_commit_and_scenario_are_added() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("counts.json");
        let open_for = |commit: &str, how: &str, seeds| {
            CountsFile::open(&path, commit.into(), how.into(), seeds)
        };
        let open = |commit, how| open_for(commit, how, 5..9);
        for seed in [3, 4] {
            let file = open_for("abc", "--sagas", seed..seed + 1).expect("the same source");
            file.add(Coverage::default(), [seed].into_iter()).expect("written");
        }
        assert_eq!(open("abc", "--sagas").expect("the same source").failed_seeds, [3, 4]);
        let repeated = open_for("abc", "--sagas", 1..4).expect_err("seed 3 has counted");
        assert!(repeated.to_string().ends_with("`--from 5`"), "{repeated}");
        assert!(open("def", "--sagas").is_err() && open("abc", "--workload").is_err());
        fs::write(&path, r#"{"raft":{}}"#).expect("written");
        assert!(open("abc", "--sagas").is_err());
    }
}
