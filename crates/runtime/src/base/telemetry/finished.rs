//! What a stopwatch reports to the observer.

use std::time::Duration;

use catga_core::{Answer, Failure, Fault, FaultCode, MessageId, NodeName};
use catga_telemetry::OpenSpan;

use super::stages::{PeerStages, Stages};

/// Where a command comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommandOrigin {
    /// A caller, a send or a saga on this node.
    Local,
    /// A peer has forwarded it.
    Peer,
}

/// The result of a command without its types, for metrics, logs and spans.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CommandResult<'a> {
    Done,
    /// The code of the rejection, unless it is encoded already.
    Rejected(Option<&'a str>),
    Failed(&'a Fault),
    /// Its caller has stopped waiting.
    Dropped,
}

impl<'a> CommandResult<'a> {
    pub(crate) fn of<R, E>(answer: &'a Answer<R, E>, code: fn(&E) -> &'static str) -> Self {
        match answer {
            Ok(_) => Self::Done,
            Err(Failure::Domain(error)) => Self::Rejected(Some(code(error))),
            // The saga has begun, which is no failure.
            Err(Failure::Fault(fault)) if fault.code() == FaultCode::SagaRunning => Self::Done,
            Err(Failure::Fault(fault)) => Self::Failed(fault),
        }
    }
}

/// A command that has ended.
pub(super) struct FinishedCommand<'a> {
    pub(super) origin: CommandOrigin,
    pub(super) id: Option<MessageId>,
    pub(super) result: CommandResult<'a>,
    pub(super) span: Option<OpenSpan>,
    pub(super) started: Duration,
    pub(super) stages: Stages,
    pub(super) peer: Option<(NodeName, Box<PeerStages>)>,
    pub(super) is_saga: bool,
}
