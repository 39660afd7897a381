//! I13, members: a removed node serves no linearizable read and stops, and every membership change
//! completes.
//!
//! *Source.* RethinkDB 2.2.3 (split brain during a membership change); joint consensus, section 6
//! of the Raft paper. *Observed:* a running or dead member is removed. From the acknowledgement on
//! it receives linearizable reads until its process has ended by itself. *When:* at every such
//! read, when the process ends, and at the end, when all nodes must report the same members and no
//! change in progress.

use std::time::Duration;

use super::{Evaluations, Invariant};
use crate::Violation;

/// How long a removed node may keep running. It checks its membership every second, but partitions can leave the
/// cluster without a leader to answer. So the limit exceeds the fault phase of a run.
const NOTICE_WAIT: Duration = Duration::from_secs(20);

/// Checks that a removed node did not answer a read.
pub(crate) fn check_removed_read(
    name: &str,
    is_answered: bool,
    evaluated: &mut Evaluations,
) -> Result<(), Violation> {
    evaluated.count(Invariant::Members);
    match is_answered {
        true => {
            let what = format!("{name} answered a linearizable read after its removal");
            Err(Invariant::Members.broken(what))
        }
        false => Ok(()),
    }
}

pub(crate) fn check_removal_noticed(
    name: &str,
    since: Duration,
    evaluated: &mut Evaluations,
) -> Result<(), Violation> {
    evaluated.count(Invariant::Members);
    match since > NOTICE_WAIT {
        true => Err(Invariant::Members.broken(format!("{name} still runs after its removal"))),
        false => Ok(()),
    }
}

/// Returns true if all nodes report the same members and none a change in progress.
pub(crate) fn members_agree(seen: &[(bool, Vec<String>)], evaluated: &mut Evaluations) -> bool {
    evaluated.count(Invariant::Members);
    seen.iter().all(|(is_changing, _)| !is_changing)
        && seen.iter().all(|(_, members)| *members == seen[0].1)
}
