//! What a ledger reports to the observer.

use std::time::Duration;

use catga_core::{Fault, MessageId, NodeName};
use catga_telemetry::OpenSpan;

use super::stages::{PeerStages, Stages};

/// Where a command comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A caller, a send or a saga on this node.
    Local,
    /// A peer has forwarded it.
    Peer,
}

/// How a command has ended.
#[derive(Clone, Copy, Debug)]
pub(super) enum Ending<'a> {
    Done,
    /// The code of the rejection, unless it is encoded already.
    Rejected(Option<&'a str>),
    Failed(&'a Fault),
    /// Its caller has stopped waiting.
    Dropped,
}

/// A command that has ended.
pub(super) struct Finished<'a> {
    pub(super) origin: Origin,
    pub(super) id: Option<MessageId>,
    pub(super) ending: Ending<'a>,
    pub(super) span: Option<OpenSpan>,
    pub(super) started: Duration,
    pub(super) stages: Stages,
    pub(super) peer: Option<(NodeName, Box<PeerStages>)>,
    pub(super) is_saga: bool,
}
