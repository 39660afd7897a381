use std::collections::HashMap;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use parking_lot::Mutex;

use super::report::ensure;
use super::{Recorder, Violation};
use crate::LogIndex;

/// The appends of a check with their results, as the clients saw them.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger(Arc<Mutex<Appends>>);

#[derive(Debug, Default)]
struct Appends {
    /// By entry. All entries differ.
    answers: HashMap<Bytes, AppendResult>,
    acknowledged: u64,
    highest: LogIndex,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AppendResult {
    /// Pending, or in doubt.
    Unknown,
    Acknowledged(LogIndex),
    Rejected,
}

impl Ledger {
    /// Creates a unique entry, of `length` bytes, but at least 8.
    pub(super) fn entry(&self, length: usize) -> Bytes {
        let mut appends = self.0.lock();
        let number = appends.answers.len() as u64;
        let mut entry = BytesMut::with_capacity(length.max(8));
        entry.put_u64_le(number);
        // Contains every byte value, to reveal conversions to text or escapes.
        while entry.len() < length {
            entry.put_u8((entry.len() as u64 ^ number) as u8);
        }
        let entry = entry.freeze();
        appends.answers.insert(entry.clone(), AppendResult::Unknown);
        entry
    }

    /// Registers an entry that the check has created itself.
    pub(super) fn note(&self, entry: &Bytes) {
        self.0.lock().answers.insert(entry.clone(), AppendResult::Unknown);
    }

    pub(super) fn answered(&self, entry: &Bytes, answer: AppendResult) {
        let mut appends = self.0.lock();
        appends.answers.insert(entry.clone(), answer);
        if let AppendResult::Acknowledged(index) = answer {
            appends.acknowledged += 1;
            appends.highest = appends.highest.max(index);
        }
    }

    pub(super) fn acknowledged(&self) -> u64 {
        self.0.lock().acknowledged
    }

    /// The lower bound of all later read indexes.
    pub(super) fn highest(&self) -> LogIndex {
        self.0.lock().highest
    }

    /// Compares the entries delivered to `nodes` nodes with the results that clients saw. All nodes
    /// must have caught up.
    pub(super) fn judge(&self, recorder: &Recorder, nodes: usize) -> Result<(), Violation> {
        let violations = recorder.violations();
        ensure!(1, violations.is_empty(), "{}", violations.join("; "));
        let order = recorder.delivered(0);
        for node in 1..nodes {
            let other = recorder.delivered(node);
            let differs = order.iter().zip(&other).position(|(a, b)| a != b);
            ensure!(
                1,
                order == other,
                "node 0 holds {} entries and node {node} {}, which differ first at {differs:?}",
                order.len(),
                other.len()
            );
        }
        for (node, run) in recorder.runs() {
            ensure!(
                1,
                order.starts_with(&run),
                "an applier of node {node} got entries that are not in the final order"
            );
        }
        let mut delivered = HashMap::new();
        let appends = self.0.lock();
        for entry in &order {
            let again = delivered.insert(&entry.entry, entry.index);
            ensure!(1, again.is_none(), "{:?} was delivered twice", entry.index);
            let known = appends.answers.contains_key(&entry.entry);
            ensure!(2, known, "the entry at {:?} was never appended", entry.index);
        }
        for (entry, answer) in &appends.answers {
            match (answer, delivered.get(entry)) {
                (AppendResult::Acknowledged(index), found) => ensure!(
                    3,
                    found == Some(index),
                    "an entry acknowledged at {index:?} is at {found:?}"
                ),
                (AppendResult::Rejected, Some(index)) => {
                    return Err(Violation::new(
                        4,
                        format_args!("a rejected entry was delivered at {index:?}"),
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
