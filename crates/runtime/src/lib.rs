//! Runs a node: dispatches messages to their handlers, folds projections, delivers events to subscribers
//! and shuts down gracefully.
//!
//! [`Builder`] assembles a [`Node`] from services and a [`Backend`], which opens the
//! [`Journal`](catga_journal::Journal). This crate depends on no backend and no HTTP.
//!
//! A command passes the modules `call`, `forward` if another node leads, `durable`, which runs the handler, and
//! `commit`; `docs/internals/command.md` describes each step.

mod backend;
mod backup;
mod builder;
mod limits;
mod metrics;
mod node;
mod status;
mod supervisor;
mod telemetry;

mod balance;
mod call;
mod commit;
mod durable;
mod forward;
mod releases;
mod snapshots;
mod views;

mod agenda;
mod outside;
mod saga;
mod schedule;
mod sends;

mod bridge;
mod events;
mod people;
mod projector;
mod provenance;
mod retention;
mod subscription;
mod tables;
mod view_store;

mod mutex;
mod named_files;
mod payload_order;
mod race;

pub use agenda::listing::Listing;
pub use backend::{Backend, Memory, OpenListener, Parts, PeerCalls, PeerRequests};
pub use bridge::{EventSet, Inbox, MapError, Outbox};
#[doc(hidden)]
pub use builder::{AnyBackend, Overridable};
pub use builder::{Builder, Module, StartError, StartFault, Wiring};
pub use call::{Asking, CallOptions, Client, Sending};
pub use catga_journal::{
    Backup, BackupError, Backups, MemberState, MemberStatus, MembershipChange, MembershipError,
    PeerError,
};
#[doc(hidden)]
pub use commit::check_key_retention;
pub use events::{
    At, EventPage, Events, HistoryCursor, LiveEvents, ParseCursorError, PastState, StateError,
    StateHistory, payload_json,
};
pub use limits::Limits;
#[allow(deprecated, reason = "programs may still use the old name")]
pub use node::OwnNode;
pub use node::{Node, NodeHandle};
pub use outside::{Breaker, Outside, OutsideError, Rate, Retry};
pub use people::People;
#[doc(hidden)]
pub use saga::hook::{AttemptFuture, DueAttempt, Moment, SagaHook};
pub use saga::{
    CompensationState, Rehearsal, SagaAnswer, SagaHandle, SagaState, SagaStatus, SagaSummary,
    Sagas, StepState, StepStatus,
};
pub use schedule::{Missed, Schedule, ScheduleStatus};
pub use sends::{SendStatus, Sends};
pub use status::{
    CertificateStatus, ClusterStatus, ClusterView, Finding, Health, ModuleStatus, NodeState,
    ProjectionStatus, SubscriberState, SubscriberStatus,
};
pub use subscription::{CursorStore, DeadLetter, OwnerlessSubscriber};
pub use view_store::ViewStore;
