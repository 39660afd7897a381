use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::{
    Backup, History, Journal, Restored, Verdict, answers, linearizable, once, readback, restored,
    session, witness,
};

/// Everything recorded of a run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RunData {
    /// Requests and replies of the clients.
    pub history: History,
    /// Journals of the nodes after the run.
    pub journals: Vec<Journal>,
    /// Clusters that were restored from backups of the run.
    pub restored: Vec<Restored>,
}

/// File with the history of a run.
pub const HISTORY: &str = "history.jsonl";
/// Prefix of the files with journals; the node's name follows.
pub const JOURNAL_PREFIX: &str = "journal-";
/// File with the backups of a run.
pub const BACKUPS: &str = "backups.jsonl";

impl RunData {
    /// Reads a run from its directory, or from single files.
    ///
    /// # Errors
    /// If a file cannot be read or decoded, or if there is no history.
    pub fn read(paths: &[PathBuf]) -> Result<Self> {
        let mut files = Vec::new();
        for path in paths {
            match path.is_dir() {
                true => files.extend(files_of(path)?),
                false => files.push(path.clone()),
            }
        }
        let (mut run, mut backups, mut seen) = (Self::default(), Vec::new(), Vec::new());
        for file in files {
            let read = || format!("read {}", file.display());
            let text = fs::read_to_string(&file).with_context(read)?;
            if file.ends_with(BACKUPS) {
                backups.extend(Backup::read(&text).with_context(read)?);
            } else if let Some(number) = Restored::number_of(&file) {
                seen.push((number, History::read(&text).with_context(read)?));
            } else if let Some(node) = node_of(&file) {
                run.journals.push(Journal::read(node, &text).with_context(read)?);
            } else {
                let history = History::read(&text).with_context(read)?;
                if !run.history.is_empty() {
                    bail!("{} is a second history; expected one", file.display());
                }
                run.history = history;
            }
        }
        if run.history.is_empty() {
            bail!("the history is missing or empty");
        }
        for (number, seen) in seen {
            let backup = backups.iter().find(|backup| backup.number == Some(number)).cloned();
            let backup =
                backup.with_context(|| format!("backup {number} is missing in {BACKUPS}"))?;
            run.restored.push(Restored { backup, seen });
        }
        Ok(run)
    }

    /// Runs all checkers and returns their verdicts by name.
    pub fn check(&self) -> Vec<(&'static str, Verdict)> {
        let history = &self.history;
        let mut verdicts = vec![
            ("witness", witness(history, &self.journals)),
            ("linearizable", linearizable(history)),
            ("session", session(history)),
            ("once", once(history)),
            ("answers", answers(history)),
            ("readback", readback(history)),
        ];
        if !self.restored.is_empty() {
            verdicts.push(("restored", restored(history, &self.restored)));
        }
        verdicts
    }
}

/// Returns the files of a run in a stable order.
fn files_of(dir: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir).with_context(|| format!("read {}", dir.display()))?;
    let mut files = Vec::new();
    for entry in entries {
        let path = entry?.path();
        let is_named = path.ends_with(HISTORY) || path.ends_with(BACKUPS);
        if is_named || node_of(&path).is_some() || Restored::number_of(&path).is_some() {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// Returns the node whose journal is in a file.
fn node_of(path: &Path) -> Option<String> {
    let name = path.file_name()?.to_str()?;
    Some(name.strip_prefix(JOURNAL_PREFIX)?.strip_suffix(".jsonl")?.to_owned())
}
