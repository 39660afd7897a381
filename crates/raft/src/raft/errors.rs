//! Converts openraft's errors to the errors of a [`Log`](catga_journal::Log).

use catga_journal::{AppendError, AppendRejection};
use catga_vocabulary::{Fault, FaultCode};
use openraft::errors::{
    ClientWriteError, ForwardReason, ForwardToLeader, LinearizableReadError, RaftError,
};

use crate::TypeConfig;

/// Whether a failed call to openraft is worth another attempt.
pub(crate) enum AttemptError<E> {
    /// The node leads, and its lease has expired: the same call may succeed in a moment.
    Retry(E),
    Final(E),
}

/// The error of an entry that was not acknowledged.
///
/// Only `ForwardToLeader` itself proves that the entry was not appended. Do not use openraft's
/// `forward_to_leader()`: it also matches inside `LogEntryDiscarded`, where the entry may be
/// committed by another leader.
pub(crate) fn append_error(
    error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
    term: u64,
) -> AttemptError<AppendError> {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            forwarded(&forward, AppendError::Refused(not_leader(&forward, term)))
        }
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => {
            AttemptError::Final(AppendError::InDoubt(
                "another leader's entry replaced it in this node's log".to_owned(),
            ))
        }
        error => AttemptError::Final(AppendError::InDoubt(error.to_string())),
    }
}

/// The error of a read index that this node as leader could not confirm.
pub(crate) fn read_error(
    error: RaftError<TypeConfig, LinearizableReadError<TypeConfig>>,
) -> AttemptError<Fault> {
    let fault = unconfirmed(&error);
    match error {
        RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => {
            forwarded(&forward, fault)
        }
        _ => AttemptError::Final(fault),
    }
}

/// The fault of a read index that no quorum confirmed.
pub(crate) fn unconfirmed(why: impl std::fmt::Display) -> Fault {
    Fault::new(
        FaultCode::LogUnavailable,
        format!("leadership of this node could not be confirmed; ask the leader: {why}"),
    )
}

/// The fault of a read index that the leader did not return.
pub(crate) fn no_read_index(why: impl std::fmt::Display) -> Fault {
    Fault::new(
        FaultCode::LogUnavailable,
        format!("cannot confirm that this node is up to date: {why}"),
    )
}

#[cold]
pub(crate) fn stopped(why: impl std::fmt::Display) -> Fault {
    Fault::new(FaultCode::LogUnavailable, format!("the log has stopped: {why}"))
}

fn forwarded<E>(forward: &ForwardToLeader<TypeConfig>, error: E) -> AttemptError<E> {
    match forward.reason {
        ForwardReason::LeaseExpired => AttemptError::Retry(error),
        _ => AttemptError::Final(error),
    }
}

fn not_leader(forward: &ForwardToLeader<TypeConfig>, term: u64) -> AppendRejection {
    let leader = forward.leader_node.as_ref().map(|node| node.name.clone());
    AppendRejection::NotLeader { term, leader }
}
