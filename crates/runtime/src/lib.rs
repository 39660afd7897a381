//! Runs a node: dispatches messages to their handlers, folds projections, delivers events to subscribers
//! and shuts down gracefully.
//!
//! [`Builder`] assembles a [`Node`] from services and a [`Backend`], which opens the
//! [`Journal`](catga_journal::Journal). This crate depends on no backend and no HTTP.
//!
//! A command passes the modules `sending`, `forward` if another node leads, `durable`, which runs the handler, and
//! `commit`; `docs/internals/command.md` describes each step.

mod limits;
mod options;
mod start_error;

mod backend;
mod backup;
mod builder;
mod certificate;
mod lifecycle;
mod membership;
mod node;
mod node_handle;
mod open_listener;
mod peers;
mod wiring;

mod asking;
mod call_future;
mod client;
mod sending;

mod aggregate_cache;
mod balance;
mod commit;
mod disk_space;
mod durable;
mod forward;
mod in_flight;
mod releases;
mod session;
mod snapshots;
mod stream_queues;
mod views;

mod agenda;
mod mutex;
mod race;
mod retention;
mod saga;
mod schedule;
mod sends;

mod outside;
mod rate;

mod bridge;
mod events;
mod people;

mod projector;
mod subscription;
mod tables;
mod view_store;

mod named_files;

mod health;
mod metrics;
mod modules;
mod nearly_full;
mod status;
mod telemetry;

pub use agenda::listing::Listing;
pub use asking::Asking;
pub use backend::{Backend, Memory, Parts};
pub use bridge::{EventSet, Inbox, MapError, Outbox};
#[doc(hidden)]
pub use builder::{AnyBackend, Overridable};
pub use builder::{Builder, Module};
pub use catga_journal::{
    Backup, BackupError, Backups, MemberState, MemberStatus, MembershipChange, MembershipError,
    PeerError,
};
pub use certificate::CertificateStatus;
pub use client::Client;
#[doc(hidden)]
pub use commit::check_key_retention;
pub use events::{
    At, EventPage, Events, HistoryCursor, LiveEvents, ParseCursorError, PastState, StateError,
    StateHistory, payload_json,
};
pub use health::Health;
pub use limits::Limits;
pub use modules::ModuleStatus;
pub use node::Node;
pub use node_handle::NodeHandle;
#[allow(deprecated, reason = "programs may still use the old name")]
pub use node_handle::OwnNode;
pub use open_listener::OpenListener;
pub use options::CallOptions;
pub use outside::{Breaker, Outside, OutsideError, Retry};
pub use peers::{PeerCalls, PeerRequests};
pub use people::People;
pub use rate::Rate;
#[doc(hidden)]
pub use saga::hook::{AttemptFuture, DueAttempt, Moment, SagaHook};
pub use saga::{
    CompensationState, Rehearsal, SagaAnswer, SagaHandle, SagaState, SagaStatus, SagaSummary,
    Sagas, StepState, StepStatus,
};
pub use schedule::{Missed, Schedule, ScheduleStatus};
pub use sending::Sending;
pub use sends::{SendStatus, Sends};
pub use start_error::{StartError, StartFault};
pub use status::{
    ClusterStatus, ClusterView, NodeState, ProjectionStatus, SubscriberState, SubscriberStatus,
};
pub use subscription::{CursorStore, DeadLetter};
pub use view_store::ViewStore;
pub use wiring::Wiring;
