//! Counts the open sagas by command and state, and groups the blocked and failing sagas by their cause.
//!
//! A saga is **blocked** if it is paused or stuck, and **failing** while it retries a failed step. Its **cause** is the
//! text of its error without the parts that differ between sagas, such as ids. For example, if a bank outage has paused
//! a thousand orders, they form one group, and an operator can retry them all at once.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use catga_vocabulary::Fault;

use super::search::IsSpent;
use super::seen::seen_now;
use super::summary::{Trouble, summarize, trouble};
use crate::sagas::{
    SagaCount, SagaFilter, SagaGroup, SagaGroups, SagaId, SagaRecord, SagaState, SagaSummary,
    Sagas, SagasSeen,
};

/// A scan keeps at most this many groups in memory.
const CAUSES_MAX: usize = 10_000;

/// At most this many groups are returned.
const GROUPS_MAX: usize = 100;

/// The groups by their ids.
type Groups = BTreeMap<String, Box<SagaGroup>>;

impl Sagas<'_> {
    /// Counts and groups the open sagas that pass `filter`, until `is_spent` returns true.
    ///
    /// This reads what this node has applied. Call [`catch_up`](Self::catch_up) first to see the latest state.
    ///
    /// # Errors
    /// When the journal cannot be read, or the command is no saga of this node and nothing is found.
    pub async fn groups(
        self,
        filter: &SagaFilter,
        is_spent: IsSpent<'_>,
    ) -> Result<SagaGroups, Fault> {
        let texts = &self.0.scheduler.node.error_texts;
        let seen = seen_now(&self.0.scheduler.commands);
        let mut counts = Vec::new();
        let mut groups = Groups::new();
        let mut has_too_many_causes = false;
        let mut visit = |name: &str, record: &SagaRecord| {
            add_to_counts(&mut counts, name, record.state());
            if record.has_trouble() {
                // `is_held` (the saga waits for `resume` after a restore) does not affect the group, so skip that
                // lookup.
                let is_held = false;
                let saga = summarize(&SagaId::named(name), record, is_held, texts);
                has_too_many_causes |= !add_to_group(&mut groups, saga, seen);
            }
            true
        };
        let end = self.scan_records(filter, "", is_spent, &mut visit).await?;
        if counts.is_empty() && end.next.is_none() {
            self.check_command(filter)?;
        }

        let mut groups: Vec<_> = groups.into_values().map(|group| *group).collect();
        groups.sort_by_key(|group| (group.state == "failing", Reverse(group.count)));
        let complete = end.next.is_none() && !has_too_many_causes && groups.len() <= GROUPS_MAX;
        groups.truncate(GROUPS_MAX);

        // The scan used the escaped command names. Unescape them here, once per count rather than once per saga.
        for counted in &mut counts {
            counted.command = SagaId::named(&counted.command).parts().command;
        }
        Ok(SagaGroups { counts, groups, complete })
    }
}

/// Counts the saga with the name `name`. The sagas must be counted in the order of their names.
fn add_to_counts(counts: &mut Vec<SagaCount>, name: &str, state: SagaState) {
    let command = name.split('/').next().unwrap_or_default();
    // The sagas arrive sorted by command, so any existing counts for this command are at the end of the list.
    let mut of_command = counts.iter_mut().rev().take_while(|counted| counted.command == command);
    match of_command.find(|counted| counted.state == state) {
        Some(counted) => counted.count += 1,
        None => counts.push(SagaCount { command: command.to_owned(), state, count: 1 }),
    }
}

/// Adds `saga` to the group for its cause. Returns false if a new group is needed but there is no room for it.
fn add_to_group(groups: &mut Groups, saga: SagaSummary, seen: SagasSeen) -> bool {
    let Some(id) = saga.cause.clone() else { return true };
    if let Some(group) = groups.get_mut(&id) {
        group.count += 1;
        // The earlier of the two times, either of which may be unknown.
        group.since = group.since.into_iter().chain(saga.blocked).min();
        return true;
    }
    if groups.len() == CAUSES_MAX {
        return false;
    }

    if let Some(Trouble { state, cause }) = trouble(&saga) {
        let group = SagaGroup {
            id: id.clone(),
            seen,
            command: saga.command.clone(),
            state: state.to_owned(),
            cause,
            code: saga.code.clone(),
            count: 1,
            since: saga.blocked,
            example: saga,
        };
        groups.insert(id, Box::new(group));
    }
    true
}
