//! I5: a reply belongs to its own request.
//!
//! *Source.* Jepsen on Redis-Raft (2020): replies went to other clients. *Observed:* each command
//! contains a unique name, which its reply must repeat, and no command is rejected for a reason
//! that cannot apply to it. *When:* at every answer to a command.

use std::fmt::Debug;

use super::Invariant;
use crate::Violation;
use crate::oracle::OracleState;

/// Checks that the answer to `action` belongs to it.
pub(crate) fn check_own_reply(
    known: &mut OracleState,
    action: &impl Debug,
    check_own_reply: bool,
    answer: &impl Debug,
) -> Result<(), Violation> {
    known.coverage.evaluated.count(Invariant::Replies);
    match check_own_reply {
        true => Ok(()),
        false => Err(Invariant::Replies.broken(format!("{action:?} was answered {answer:?}"))),
    }
}
