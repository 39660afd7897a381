//! The file with the results of runs of the shop, by backend.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Happened, Outcome, Trial, Workload};

/// A JSON file that adds up the runs with faults, and lists the soaks.
#[derive(Debug)]
pub struct WorkloadCounts(PathBuf);

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Contents {
    faults: BTreeMap<String, Happened>,
    soaks: BTreeMap<String, Vec<Value>>,
}

impl WorkloadCounts {
    /// Opens or creates the file, so that a wrong path is found before a long run.
    ///
    /// # Errors
    /// If the file cannot be read or written, or has other contents.
    pub fn open(path: &Path) -> Result<Self> {
        let file = Self(path.to_owned());
        file.change(|_| {})?;
        Ok(file)
    }

    /// Adds a run.
    ///
    /// # Errors
    /// If the file cannot be read or written, or has other contents.
    pub fn add(&self, plan: &Workload, outcome: &Outcome, has_failed: bool) -> Result<()> {
        let mut counts = outcome.happened.clone();
        let more = [("runs", 1), ("seconds", plan.lasts.as_secs()), ("failed", has_failed.into())];
        counts.extend(more.map(|(name, count)| (name.to_owned(), count)));
        let backend = plan.backend.to_string();
        self.change(|contents| {
            if plan.trial == Trial::Faults {
                let sums = contents.faults.entry(backend).or_default();
                for (name, count) in counts {
                    *sums.entry(name).or_default() += count;
                }
            } else {
                contents.soaks.entry(backend).or_default().push(serde_json::json!({
                    "clients": plan.clients,
                    "segment_bytes": plan.segment_bytes,
                    "counts": counts,
                    "growth": outcome.growth,
                }));
            }
        })
    }

    fn change(&self, change: impl FnOnce(&mut Contents)) -> Result<()> {
        let path = self.0.display();
        let mut contents = match fs::read_to_string(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => Contents::default(),
            text => serde_json::from_str(&text.with_context(|| format!("read {path}"))?)
                .with_context(|| {
                    format!("{path} has other contents than counts of the workload")
                })?,
        };
        change(&mut contents);
        let text = serde_json::to_string_pretty(&contents)? + "\n";
        fs::write(&self.0, text).with_context(|| format!("write {path}"))
    }
}
