//! Builds the faults that end a command while it runs, or while its answer is decoded.
//!
//! The functions are `#[cold]`, which keeps the formatting of their messages out of the path of a successful command.

use catga_journal::RecordedOutcome;
use catga_vocabulary::{DecodeError, Fault, FaultCode, Offset, Outcome, ReadBackError};

use crate::base::context::NodeContext;
use crate::command::admission::AdmittedCommand;
use crate::command::read_models::CONTENTION_REMEDY;

/// The fault for an answer that this node cannot decode.
///
/// If the answer is recorded, the command has been executed. The fault then has the outcome `Unknown`, because
/// `NotExecuted` would invite the caller to send the command again.
#[cold]
pub(super) fn unreadable_outcome(
    name: &str,
    outcome: &RecordedOutcome,
    recorded_at: Option<Offset>,
    error: &str,
) -> Fault {
    let what = if outcome.refused { "rejection" } else { "reply" };
    let Some(offset) = recorded_at else {
        let message = format!("the leader's {what} to `{name}` cannot be decoded here: {error}");
        return Fault::new(FaultCode::Unreadable, message);
    };
    let message = format!(
        "`{name}` is recorded at offset {offset} and is not executed again, but its recorded {what} \
         cannot be decoded: {error}; check the state before you send a new command"
    );
    Fault::new(FaultCode::Unreadable, message).with_outcome(Outcome::Unknown)
}

/// The fault for a command whose payload cannot be decoded for an attempt. If a peer has forwarded the command, the
/// peer may run another release.
#[cold]
pub(super) fn undecodable(name: &str, call: &AdmittedCommand<'_>, error: DecodeError) -> Fault {
    if call.forwarded.is_none() {
        // A local call is decoded here only for a rerun. It can fail only on a node without peers, since a node with
        // peers test-decodes each command before its first attempt.
        let error = ReadBackError::Unreadable(error);
        return error.fault(format_args!("command `{name}` has to run again, and"));
    }
    let message = format!("the leader cannot decode `{name}`: {error}");
    Fault::new(FaultCode::InvalidMessage, message)
}

/// The fault for a handler that begins a stream without loading it, although the stream exists since the offset `at`.
#[cold]
pub(super) fn emitted_without_load(name: &str, at: Offset) -> Fault {
    Fault::new(
        FaultCode::StreamExists,
        format!(
            "the handler of `{name}` begins a stream that exists since offset {at}; load it and decide, \
             or record an event that continues it"
        ),
    )
}

/// The fault for a reply or a rejection that cannot be encoded and read back unchanged.
#[cold]
pub(super) fn unreadable_answer(name: &str, error: &ReadBackError) -> Fault {
    error.fault(format_args!("the answer of `{name}`"))
}

/// The fault for a command that has conflicted in its first attempt and in all its `limits.reruns`.
/// `has_guards` is true if the handler has read outside of its `Tx`.
#[cold]
pub(super) fn contention(name: &str, node: &NodeContext, has_guards: bool) -> Fault {
    let mut message = format!(
        "`{name}` conflicted with other commands {} times in a row and was not executed; try again",
        node.limits.reruns + 1
    );
    if has_guards {
        message = format!("{message}. {CONTENTION_REMEDY}");
    }
    Fault::new(FaultCode::Contention, message)
}

/// The fault for a command that has conflicted and cannot run again, since its payload decodes to a different command.
#[cold]
pub(super) fn not_repeatable(command: &str) -> Fault {
    let message = format!(
        "`{command}` has had a conflict and was not executed. The node cannot run it again, since it would read \
         `Some(None)` as `None`: use an enum for such a field"
    );
    Fault::new(FaultCode::Unreadable, message)
}

/// The fault for a command whose wait for the offset `wanted` has timed out. The node has applied the journal up to
/// `applied`. If that is at least `wanted`, it was a view that lagged.
#[cold]
pub(super) fn position_not_reached(wanted: Offset, applied: Offset) -> Fault {
    let message = if applied < wanted {
        format!(
            "this node did not apply offset {wanted} in time, on which the command may \
             depend; try again"
        )
    } else {
        format!(
            "a view or table of the command's service did not reach offset {wanted} in time; try \
             again, and see whether `/health` reports a full disk or a database that is down"
        )
    };
    Fault::new(FaultCode::PositionNotReached, message)
}
