//! Checks that a backup contains everything that was acknowledged before it was requested.
//!
//! Replies of a restored cluster are checked as if the original cluster had sent them while the
//! backup was made. By [`readback`] its lists contain everything acknowledged before and nothing
//! sent afterwards; by [`once`] they contain it once, and a retried command gets its first answer
//! and position; by [`answers`] each order is unchanged.
//!
//! **Cannot detect** orders of unknown customers, because no list shows them.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::{Action, Finding, History, Operation, ParseError, Verdict, answers, once, readback};

/// A requested backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// Number of the backup in its directory, if it succeeded.
    pub number: Option<u64>,
    /// The node that received the request.
    pub node: u32,
    /// Time of the request, by the clock of the history.
    pub from: u64,
    /// Time of the answer or timeout.
    pub to: u64,
    /// Description of the outcome.
    pub said: String,
}

/// A backup and the history of the cluster that was restored from it.
#[derive(Clone, Debug, PartialEq)]
pub struct Restored {
    /// The backup.
    pub backup: Backup,
    /// History of the restored cluster, with its own clock and numbers.
    pub seen: History,
}

impl Backup {
    /// Reads the backups of a run: one per line.
    ///
    /// # Errors
    /// If a line cannot be decoded.
    pub fn read(text: &str) -> Result<Vec<Self>, ParseError> {
        let lines = text.lines().enumerate().map(|(number, line)| {
            serde_json::from_str(line).map_err(|source| ParseError { line: number + 1, source })
        });
        lines.collect()
    }
}

/// Checks all restored clusters against the original history.
pub fn restored(history: &History, all: &[Restored]) -> Verdict {
    let first = history.operations().map(|it| it.number).max().unwrap_or_default() + 1;
    let mut findings = Vec::new();
    for one in all {
        let both = one.merged_into(history, first);
        for verdict in [readback(&both), once(&both), answers(&both)] {
            // Other findings concern the original cluster alone.
            let own =
                verdict.findings().iter().filter(|it| it.operations.iter().any(|it| *it >= first));
            findings.extend(own.map(|it| Finding {
                what: format!("after restoring {}: {}", one.named(), it.what),
                ..it.clone()
            }));
        }
    }
    match all.iter().find(|one| !one.is_read()) {
        Some(one) if findings.is_empty() => {
            Verdict::Undecided(format!("the cluster restored from {} was not read", one.named()))
        }
        _ => Verdict::of(findings),
    }
}

impl Restored {
    /// Returns the name of the file with the history of a restored cluster.
    pub fn file_name(number: u64) -> String {
        format!("restored-{number}.jsonl")
    }

    /// Returns the number of the backup that a file belongs to.
    pub(crate) fn number_of(path: &Path) -> Option<u64> {
        let number = path.file_name()?.to_str()?.strip_prefix("restored-")?;
        number.strip_suffix(".jsonl")?.parse().ok()
    }

    fn named(&self) -> String {
        self.backup.number.map_or("no backup".to_owned(), |number| format!("backup {number}"))
    }

    fn is_read(&self) -> bool {
        let is_list = |it: &Operation| matches!(it.action, Action::List { .. });
        self.seen.operations().any(|it| is_list(it) && it.is_answered())
    }

    /// Adds the operations of the restored cluster to the history as if they had run while the
    /// backup was made, with numbers from `first` on.
    fn merged_into(&self, history: &History, first: u64) -> History {
        let incarnation = history.operations().find_map(|it| Some(it.position?.incarnation));
        let moved = self.seen.operations().map(|seen| {
            let mut moved = seen.clone();
            moved.number += first;
            (moved.invoked, moved.returned) = (self.backup.from, self.backup.to);
            if let (Some(position), Some(incarnation)) = (&mut moved.position, incarnation) {
                // A restored journal has another incarnation with the same offsets.
                position.incarnation = incarnation;
            }
            moved
        });
        history.operations().cloned().chain(moved).collect()
    }
}
