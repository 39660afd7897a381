//! Describes a command that has ended: where it came from, its result and its timings.
//!
//! A [`Stopwatch`](super::Stopwatch) builds a [`FinishedCommand`], and passes it to the
//! [`CommandObserver`](super::CommandObserver) for metrics, logs and spans.

use std::time::Duration;

use catga_telemetry::OpenSpan;
use catga_vocabulary::{Answer, Failure, Fault, FaultCode, MessageId, NodeName};

use super::stages::{PeerStages, Stages};

/// Where a command comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommandOrigin {
    /// A caller, a job or a saga on this node has sent the command.
    Local,
    /// Another node of the cluster has forwarded the command.
    Peer,
}

/// A command's result for metrics, logs and spans. Unlike an [`Answer`], it is not generic over the reply and error
/// types.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CommandResult<'a> {
    Done,
    /// The handler has rejected the command with this code. The code is `None` if the rejection is only available in
    /// serialized form.
    Rejected(Option<&'a str>),
    Failed(&'a Fault),
    /// The caller has stopped waiting for the answer.
    Dropped,
}

impl<'a> CommandResult<'a> {
    /// Classifies `answer`. The function `code` returns the code of a rejection.
    pub(crate) fn of<R, E>(answer: &'a Answer<R, E>, code: fn(&E) -> &'static str) -> Self {
        match answer {
            Ok(_) => Self::Done,
            Err(Failure::Domain(error)) => Self::Rejected(Some(code(error))),
            // This fault only says that the command has started a saga which has not ended yet.
            Err(Failure::Fault(fault)) if fault.code() == FaultCode::SagaRunning => Self::Done,
            Err(Failure::Fault(fault)) => Self::Failed(fault),
        }
    }
}

/// A command that has ended.
pub(super) struct FinishedCommand<'a> {
    pub(super) origin: CommandOrigin,
    /// `None` if the id is not known, as for a dropped command.
    pub(super) id: Option<MessageId>,
    pub(super) result: CommandResult<'a>,
    /// `None` if the node exports no spans.
    pub(super) span: Option<OpenSpan>,
    /// When the command began, on the clock of the host.
    pub(super) started: Duration,
    /// The stages on this node.
    pub(super) stages: Stages,
    /// Set if the command was forwarded, and the peer has reported its stages.
    pub(super) peer: Option<PeerRun>,
    pub(super) is_saga: bool,
}

/// The run of a command on the node to which it was forwarded.
#[derive(Debug)]
pub(super) struct PeerRun {
    pub(super) node: NodeName,
    /// The stages that the peer has reported in its response.
    pub(super) reported: Box<PeerStages>,
}
