use catga_vocabulary::{Fault, FaultCode};

use crate::AppendRejection;

/// The log rejected the entry definitely.
#[cold]
pub(super) fn rejected(rejection: &AppendRejection) -> Fault {
    match rejection {
        AppendRejection::NotLeader { term, leader } => {
            let message = match leader {
                Some(leader) => {
                    format!("this node is not the leader; in term {term} the leader is {leader}")
                }
                None => format!("this node knows no leader in term {term}"),
            };
            Fault::new(FaultCode::NotLeader, message)
        }
        AppendRejection::Stopped => shutting_down(),
        AppendRejection::TooLarge { limit } => too_large(*limit),
        AppendRejection::Overloaded => Fault::no_room("the log's queue is full; retry later"),
        AppendRejection::Full => Fault::new(
            FaultCode::StorageFull,
            "the disk is full: it has no room for the next segment of the log, or for a checkpoint; \
             free some space or raise a limit of file sizes (`ulimit -f`), and commands are accepted again",
        ),
        AppendRejection::PeersFull => Fault::new(
            FaultCode::StorageFull,
            "the disks of a majority of the nodes are full and have no room for the next segment \
             of the log, or for a checkpoint; free some space there or raise a limit of file sizes \
             (`ulimit -f`), and commands are accepted again",
        ),
        AppendRejection::Unavailable(why) => Fault::new(FaultCode::LogUnavailable, why.clone()),
        AppendRejection::ServerFull(why) => Fault::new(FaultCode::StorageFull, why.clone()),
    }
}

#[cold]
pub(super) fn other_term(term: u64) -> Fault {
    let message = format!("the leadership has changed since the handler began; the term is {term}");
    Fault::new(FaultCode::NotLeader, message)
}

#[cold]
pub(super) fn too_large(limit: usize) -> Fault {
    let message = format!("the effect exceeds the log's limit of {limit} bytes");
    Fault::new(FaultCode::CommandTooLarge, message)
}

#[cold]
pub(super) fn newer_engine(version: u32, most: u32) -> Fault {
    let message = format!(
        "the journal uses engine version {version}, and this node supports {most} at most: start \
         it with a newer build, or with a higher `engine_version_max`"
    );
    Fault::new(FaultCode::Unreadable, message)
}

#[cold]
pub(super) fn shutting_down() -> Fault {
    let message = "the journal is shutting down";
    Fault::new(FaultCode::ShuttingDown, message)
}

/// The replica has stopped because of `failure`. That says nothing about the call, which another node can serve.
#[cold]
pub(super) fn stopped(failure: &Fault) -> Fault {
    // A stopped replica stays so, even if its files become accessible.
    if failure.is_retryable() && failure.code() != FaultCode::StorageFailed {
        failure.clone()
    } else {
        Fault::new(FaultCode::LogUnavailable, format!("the journal has stopped: {failure}"))
    }
}

#[cold]
pub(super) fn overloaded(capacity: usize) -> Fault {
    let message = format!("the queue of {capacity} effects was full for too long; retry later");
    Fault::no_room(message)
}

/// The effect may have been applied, or may be applied later.
#[cold]
pub(super) fn in_doubt(why: &str) -> Fault {
    let message = format!(
        "{why}; to learn whether the effect counts, retry with the same id or key \
         (`Idempotency-Key` over HTTP)"
    );
    Fault::new(FaultCode::InDoubt, message)
}

#[cold]
pub(super) fn half_applied() -> Fault {
    Fault::internal("the journal stopped while it applied an entry; restart the node")
}

#[cold]
pub(super) fn no_disk() -> Fault {
    Fault::internal("cannot access checkpoint files: the replica has no disk")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejection_without_a_leader_names_none() {
        let fault = rejected(&AppendRejection::NotLeader { term: 6, leader: None });
        assert_eq!(fault.message(), "this node knows no leader in term 6");
    }
}
