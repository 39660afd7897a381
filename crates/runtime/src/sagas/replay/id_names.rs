//! Tracks the names that a saga's function passes to `saga.id(…)`.
//!
//! An id depends on its name. If a release changes `saga.id("charge")` to `saga.id("payment")`, an external system gets
//! another key, and cannot recognize a repeated call. So each plan records hashes of the names that were new since the
//! previous plan, and a later replay or rehearsal can notice that a name was replaced.

use std::collections::BTreeMap;

use catga_vocabulary::{StreamName, payload_hash};

use crate::sagas::records::instance::STEPS_MAX;
use crate::sagas::records::run_history::RunHistory;

/// The names of the ids of one run.
#[derive(Debug)]
pub(crate) struct IdNames {
    /// Maps the hash of each known name, recorded or new, to whether the function has asked for it since it started.
    is_asked: BTreeMap<u32, bool>,
    /// The number of recorded names that the function has not asked for.
    omitted: usize,
    /// The names that no plan has recorded yet.
    new: Vec<NewName>,
}

#[derive(Debug)]
struct NewName {
    hash: u32,
    /// The driver reports the name wrapped in a `StreamName`, as `CATEGORY/NAME`. [`key_of`] extracts it.
    name: StreamName,
}

impl IdNames {
    /// The names that the plans of `history` have recorded. The function has not asked for any of them yet.
    pub(crate) fn of(history: &RunHistory) -> Self {
        let recorded = history.steps.iter().flat_map(|step| &step.plan.ids);
        let is_asked: BTreeMap<_, _> = recorded.map(|hash| (*hash, false)).collect();
        Self { omitted: is_asked.len(), is_asked, new: Vec::new() }
    }

    /// Notes that the function has asked for `names`, which come from
    /// [`Driver::take_ids`](catga_vocabulary::saga::Driver::take_ids). At most [`STEPS_MAX`] names are tracked.
    pub(super) fn note_asked(&mut self, names: Vec<StreamName>) {
        for name in names {
            let hash = payload_hash(key_of(&name).as_bytes()) as u32;
            if let Some(is_asked) = self.is_asked.get_mut(&hash) {
                self.omitted -= usize::from(!*is_asked);
                *is_asked = true;
            } else if self.is_asked.len() < STEPS_MAX {
                self.is_asked.insert(hash, true);
                self.new.push(NewName { hash, name });
            }
        }
    }

    /// Takes the hashes of the new names, to record them in the next plan.
    pub(crate) fn take_new(&mut self) -> Vec<u32> {
        self.new.drain(..).map(|new| new.hash).collect()
    }

    /// The first name that no plan has recorded.
    pub(super) fn first_new(&self) -> Option<&str> {
        self.new.first().map(|new| key_of(&new.name))
    }

    /// True if the function has asked for each recorded name.
    pub(super) const fn are_all_asked(&self) -> bool {
        self.omitted == 0
    }

    /// True if the function has left out at least one of the `recorded` names.
    pub(super) fn omits_one_of(&self, recorded: &[u32]) -> bool {
        recorded.iter().any(|hash| self.is_asked.get(hash) == Some(&false))
    }
}

/// The part of a stream name after its category, which is the name of the id.
fn key_of(name: &StreamName) -> &str {
    name.as_str().split_once('/').map_or("", |(_, key)| key)
}
