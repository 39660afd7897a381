//! Runs a node: dispatches messages to their handlers, folds projections, delivers events to subscribers
//! and shuts down gracefully.
//!
//! [`Builder`] assembles a [`Node`] from services and a [`Backend`], which opens the
//! [`Journal`](catga_journal::Journal). This crate depends on no backend and no HTTP.
//!
//! Each feature has a folder, and `ARCHITECTURE.md` lists them in the order in which they may import each other.

#![warn(clippy::too_many_lines)]

mod applications;
mod base;
mod calls;
mod command;
mod dead_letters;
mod history;
mod jobs;
mod leases;
mod maintenance;
mod node;
mod outside;
mod read_models;
mod retry;
mod sagas;
mod scheduler;
mod subscribers;

pub use applications::module_move::HandedOver;
#[doc(hidden)]
pub use applications::shard_export::{ExportRange, ExportSource};
pub use applications::shard_export::{ShardExport, ShardPage};
#[doc(hidden)]
pub use applications::shards::ShardSurvey;
pub use applications::shards::{ShardAnswers, Sharded, Shards};
pub use applications::{
    APPLICATION_PREFIX, Export, Exports, Import, ImportHandle, Lost, LostBy, LostJob, NoMessages,
};
pub use base::dead_letter::letter::{Letter, LetterKind};
pub use base::failure_events::{DeliveryFailed, SendFailed, SendFailure};
pub use base::findings::{FindingCode, FindingStore};
pub use base::history_cursor::{HistoryCursor, ParseCursorError};
pub use base::payload_json::{payload_json, payload_json_in};
pub use base::peers::{PeerCalls, PeerRequests};
pub use base::reads::read_locally;
pub use base::search_text::SearchText;
pub use base::start_error::{StartError, StartFault};
pub use base::status::{
    CertificateStatus, ClusterStatus, Finding, FindingClass, NodeState, ProjectionStatus,
    SubscriberState, SubscriberStatus,
};
#[doc(hidden)]
pub use base::telemetry::{
    Contended, Contention, HotStream, NodeProfile, NotedCommand, NotedCommands, PollTimes,
};
pub use catga_config::Limits;
pub use catga_journal::{
    Backup, BackupError, Backups, MemberState, MemberStatus, MembershipChange, MembershipError,
    PeerError,
};
pub use catga_vocabulary::Retry;
#[doc(hidden)]
pub use command::admission::check_key_retention;
#[doc(hidden)]
pub use command::forward::question::Unanswered;
#[doc(hidden)]
pub use command::hold::server_check::JournalServer;
pub use command::pause_gate::Pausable;
pub use command::people::{BlindIndex, People};
#[doc(hidden)]
pub use command::releases::catalog::{
    EntryKind, Refusal, StoredCatalog, StoredEntry, StoredRelease,
};
pub use dead_letters::{LetterGroup, Letters};
pub use history::event_lines::left_behind::LeftBehind;
pub use history::event_lines::{EventExport, EventImport, ImportProgress};
#[doc(hidden)]
pub use history::event_lines::{ExportedPage, ImportTarget};
pub use history::events::{At, EventPage, Events, LiveEvents, PastState, StateError, StateHistory};
#[doc(hidden)]
pub use jobs::ServedState;
#[doc(hidden)]
pub use jobs::check_schedule;
pub use jobs::schedules::{Schedule, ScheduleStatus};
pub use jobs::{
    Progress, ProgressReporter, SendFilter, SendSchedule, SendState, SendStatus, Sends,
};
pub use leases::request::LeaseRequest;
pub use leases::singleton::SingletonResult;
pub use leases::{Lease, LeaseStatus};
#[doc(hidden)]
pub use maintenance::database_checkpoint::port::{CheckpointDatabase, DatabaseCheckpoint};
pub use maintenance::rehearsal::Rehearsal;
pub use maintenance::tenants::{ClearedTenant, TenantStreams, Tenants};
pub use node::backend::{Backend, Memory, OpenListener, Parts};
#[doc(hidden)]
pub use node::builder::{AnyBackend, CHECK_VARIABLE, Checker, OPERATOR_PROGRAM, Overridable};
pub use node::builder::{Builder, Module, Wiring};
pub use node::call::{Appended, Appending, Asking, CallOptions, Client, Sending};
#[doc(hidden)]
pub use node::causation::{Actor, JobSender, Trail, Trails};
pub use node::cluster_changes::ClusterChanges;
pub use node::cluster_view::ClusterView;
#[doc(hidden)]
pub use node::durability::is_development;
pub use node::health::Health;
#[doc(hidden)]
pub use node::history_types::HistoryTypes;
#[doc(hidden)]
pub use node::incidents::{Incidents, unrecorded};
#[doc(hidden)]
pub use node::inventory::{DeclaredEvent, DeclaredRequest, DeclaredSchedule, Inventory};
pub use node::modules::ModuleStatus;
#[doc(hidden)]
pub use node::pass_records::{PassRecord, PassRecords};
pub use node::pauses::{Pause, Pauses};
pub use node::performance::Performance;
#[doc(hidden)]
pub use node::questions::{Question, Questions, Responder};
#[doc(hidden)]
pub use node::route_keys::{EarlierRun, RecordedRequest, RouteKeys, SentRequest};
#[doc(hidden)]
pub use node::start::trial::Trial;
pub use node::{Node, NodeHandle};
pub use outside::{Breaker, Outside, OutsideError, Rate};
pub use read_models::projections::view_store::ViewStore;
pub use read_models::states::{List, States};
#[doc(hidden)]
pub use sagas::RecordedCall;
#[doc(hidden)]
pub use sagas::hook::{AttemptFuture, DueAttempt, Moment, SagaHook};
#[doc(hidden)]
pub use sagas::operators::incident::{Incident, IncidentOutcome, IncidentRun};
pub use sagas::operators::outlines::SagaOutline;
pub use sagas::{
    Callee, DecodedSagaEvent, FailedAttempts, FoundSaga, FoundSagas, PlannedStep, SagaCount,
    SagaFilter, SagaGroup, SagaGroups, SagaName, SagaRepair, SagaScope, SagasSeen,
};
pub use sagas::{
    CompensationState, LostStep, SagaAnswer, SagaHandle, SagaState, SagaStatus, SagaSummary, Sagas,
    StepState, StepStatus,
};
#[doc(hidden)]
pub use sagas::{OpenSaga, saga_of_stream};
pub use scheduler::listing::Listing;
pub use subscribers::bridges::{EventSet, Inbox, MapError, Outbox};
pub use subscribers::{CursorStore, OwnerlessSubscriber};
#[doc(hidden)]
pub use subscribers::{Delivered, EventReader};
