//! The names in `saga.id(…)`. Plans record their hashes, so that a rehearsal finds a name that a release has changed.

use catga_core::sorted::VecMap;
use catga_core::{StreamName, payload_hash};

use crate::sagas::records::instance::STEPS_MAX;
use crate::sagas::records::run_history::RunHistory;

/// The ids of one run.
#[derive(Debug)]
pub(crate) struct IdNames {
    /// The hashes of the known names, and whether the function has asked for each since it started.
    is_asked: VecMap<u32, bool>,
    /// The names that are not recorded in a plan yet.
    new: Vec<(u32, StreamName)>,
}

impl IdNames {
    pub(crate) fn of(history: &RunHistory) -> Self {
        let recorded = history.steps.iter().flat_map(|step| &step.plan.ids);
        Self { is_asked: recorded.map(|hash| (*hash, false)).collect(), new: Vec::new() }
    }

    /// Notes what [`Driver::take_ids`](catga_core::saga::Driver::take_ids) has returned.
    pub(super) fn ask(&mut self, names: Vec<StreamName>) {
        for name in names {
            let hash = payload_hash(key_of(&name).as_bytes()) as u32;
            if let Some(is_asked) = self.is_asked.get_mut(&hash) {
                *is_asked = true;
            } else if self.is_asked.len() < STEPS_MAX {
                self.is_asked.insert(hash, true);
                self.new.push((hash, name));
            }
        }
    }

    /// Takes the hashes for the next plan.
    pub(crate) fn take_new(&mut self) -> Vec<u32> {
        self.new.drain(..).map(|(hash, _)| hash).collect()
    }

    /// A new name, if the function has not asked for all of the `recorded` ones.
    pub(super) fn in_place_of(&self, recorded: &[u32]) -> Option<&str> {
        let lacks_one = recorded.iter().any(|hash| self.is_asked.get(hash) == Some(&false));
        self.new.first().filter(|_| lacks_one).map(|(_, name)| key_of(name))
    }
}

fn key_of(name: &StreamName) -> &str {
    name.as_str().split_once('/').map_or("", |(_, key)| key)
}
