//! Decides which nodes may have incomplete views. The manual allows that after the loss of all tables, which
//! the last phase of a run checks, and in three more cases:
//!
//! - A release has a new version of the view, which is folded from the events that are left.
//! - The restored backup names the view as lacking.
//! - A fault has kept a new node from fetching the view. A restart completes it then.

use std::collections::BTreeSet;

use catga::admin::Backup;
use catga::history::Offset;

use crate::cluster::NODES;
use crate::workload::features::{Feature, Features};

pub(in crate::cluster) struct ViewExcuses {
    /// It may be that no node has complete views.
    may_all_lack: bool,
    /// The backups up to this offset may have the views of the first release.
    first_release_upto: Option<Offset>,
    /// The machines that have begun without data during faults.
    disturbed_joins: BTreeSet<usize>,
}

impl ViewExcuses {
    pub(super) fn new(features: Features) -> Self {
        let may_all_lack = features.has(Feature::Releases);
        Self { may_all_lack, first_release_upto: None, disturbed_joins: BTreeSet::new() }
    }

    pub(super) fn excuses(&self, machine: usize) -> bool {
        self.may_all_lack || self.disturbed_joins.contains(&machine)
    }

    /// True if a backup of any node must have all views.
    pub(super) fn is_empty(&self) -> bool {
        !self.may_all_lack && self.disturbed_joins.is_empty()
    }

    pub(in crate::cluster) fn note_disturbed_join(&mut self, machine: usize) {
        self.disturbed_joins.insert(machine);
        self.may_all_lack |= self.disturbed_joins.len() == NODES;
    }

    /// Notes that no process of the first release runs any more, and that the journal ends at `offset`.
    pub(super) fn note_rollout(&mut self, offset: Offset) {
        self.first_release_upto = Some(offset);
    }

    pub(super) fn note_restore(&mut self, backup: &Backup) {
        let is_of_first_release = Some(backup.position.offset) <= self.first_release_upto;
        self.may_all_lack = is_of_first_release || !backup.lacking.is_empty();
        self.disturbed_joins.clear();
    }

    /// The machines whose views a restart must complete.
    pub(super) fn curable(&self) -> BTreeSet<usize> {
        if self.may_all_lack { BTreeSet::new() } else { self.disturbed_joins.clone() }
    }

    pub(super) fn note_cured(&mut self, machine: usize) {
        self.disturbed_joins.remove(&machine);
    }
}
