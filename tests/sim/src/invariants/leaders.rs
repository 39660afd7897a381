//! I13, leaders: one leader commits entries per term, and a restarted leader must be elected again.
//!
//! *Source.* Election safety in the Raft paper. openraft orders votes by (term, node), so a node
//! with a higher id can replace another leader of the same term before that has committed an entry.
//! Safety requires that only one of them *commits* in a term, and that a leadership ends with its
//! process, because a restarted node has lost what it had not synced. *Observed:* which node
//! reports that it leads, in which term and process; which node proposed each applied entry, in
//! which term. *When:* each tick, and at each applied entry.

use std::collections::BTreeMap;

use super::{Evaluations, Invariant};
use crate::Violation;

/// Observed leaders.
#[derive(Debug, Default)]
pub(crate) struct Leaders {
    /// Process number by term and node.
    incarnations: BTreeMap<(u64, usize), u64>,
    /// Proposer of the applied entries by term.
    committed: BTreeMap<u64, String>,
}

impl Leaders {
    /// Records that process `incarnation` of node `number` reports being the leader in `term`.
    pub(crate) fn observe(
        &mut self,
        number: usize,
        incarnation: u64,
        term: u64,
        evaluated: &mut Evaluations,
    ) -> Result<(), Violation> {
        evaluated.count(Invariant::Members);
        let known = *self.incarnations.entry((term, number)).or_insert(incarnation);
        match known == incarnation {
            true => Ok(()),
            false => {
                let name = number + 1;
                let what = format!("node{name} still leads in term {term} after a restart");
                Err(Invariant::Members.broken(what))
            }
        }
    }

    /// Records that an entry proposed by node `name` in `term` was applied.
    pub(crate) fn committed(
        &mut self,
        name: &str,
        term: u64,
        evaluated: &mut Evaluations,
    ) -> Result<(), Violation> {
        evaluated.count(Invariant::Members);
        let known = self.committed.entry(term).or_insert_with(|| name.to_owned());
        match known == name {
            true => Ok(()),
            false => {
                let what = format!("{known} and {name} both committed in term {term}");
                Err(Invariant::Members.broken(what))
            }
        }
    }

    /// Number of leaderships.
    pub(crate) fn len(&self) -> u64 {
        self.incarnations.len() as u64
    }
}
