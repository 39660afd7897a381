use catga_core::{DecodeError, Fault, FaultCode, Offset, Outcome, ReadBackError};
use catga_journal::RecordedOutcome;

use crate::base::context::NodeContext;
use crate::command::admission::AdmittedCommand;

/// A recorded command never gets the outcome `NotExecuted`.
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

/// The payload of a command cannot be decoded. A forwarded command may come from another release.
#[cold]
pub(super) fn undecodable(name: &str, call: &AdmittedCommand<'_>, error: DecodeError) -> Fault {
    if call.forwarded.is_none() {
        // With peers, the command would have been rejected before it ran.
        let error = ReadBackError::Unreadable(error);
        return error.fault(format_args!("command `{name}` has to run again, and"));
    }
    let message = format!("the leader cannot decode `{name}`: {error}");
    Fault::new(FaultCode::InvalidMessage, message)
}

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

#[cold]
pub(super) fn unreadable_answer(name: &str, error: &ReadBackError) -> Fault {
    error.fault(format_args!("the answer of `{name}`"))
}

#[cold]
pub(super) fn contention(name: &str, node: &NodeContext) -> Fault {
    let message = format!(
        "`{name}` conflicted with other commands {} times in a row and was not executed; try again",
        node.limits.reruns + 1
    );
    Fault::new(FaultCode::Contention, message)
}

/// The fault of a command that has conflicted, and whose payload is not decoded as the same command.
#[cold]
pub(super) fn not_repeatable(command: &str) -> Fault {
    let message = format!(
        "`{command}` has had a conflict and was not executed. The node cannot run it again, since it would read \
         `Some(None)` as `None`: use an enum for such a field"
    );
    Fault::new(FaultCode::Unreadable, message)
}
