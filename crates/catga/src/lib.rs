//! A framework for commands, queries, events and projections. The same program runs as a single process, as an
//! embedded Raft cluster, or on NATS, PostgreSQL, Redis or MongoDB.
//!
//! ```
//! use catga::prelude::*;
//!
//! #[derive(Command, Serialize, Deserialize)]
//! #[command(name = "counter.add", reply = u64)]
//! struct Add {
//!     counter: String,
//!     amount: u64,
//! }
//!
//! #[derive(Event, Serialize, Deserialize)]
//! #[event(name = "counter.added", stream = Counter, key = counter)]
//! struct Added {
//!     counter: String,
//!     amount: u64,
//! }
//!
//! #[derive(Clone, Default)]
//! struct Counter(u64);
//!
//! #[aggregate(name = "counter")]
//! impl Counter {
//!     fn added(&mut self, event: &Added) {
//!         self.0 += event.amount;
//!     }
//! }
//!
//! struct Counters;
//!
//! #[service]
//! impl Counters {
//!     async fn add(&self, cmd: Add, tx: &mut Tx) -> Answer<u64> {
//!         // Loads the counter. Its first event creates it.
//!         let counter = tx.open::<Counter>(&cmd.counter).await?;
//!         let added = Added { counter: cmd.counter, amount: cmd.amount };
//!         Ok(counter.emit(added)?.into_state().0)
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> catga::Result<()> {
//! let node = Catga::builder().service(|_| Counters).start().await?;
//! let add = || Add { counter: "visits".into(), amount: 2 };
//! assert_eq!(node.send(add()).await, Ok(2));
//! assert_eq!(node.send(add()).key("once").await, Ok(4));
//! assert_eq!(node.send(add()).key("once").await, Ok(4), "the same key is the same command");
//! # Ok(())
//! # }
//! ```
//!
//! # Tour
//!
//! A program declares its messages with the derives [`macro@Command`], [`macro@Query`] and [`macro@Event`], and handles
//! them in a [`macro@service`]. A handler records events in a transaction, the [`Tx`]. An [`macro@aggregate`] folds the
//! events of one stream into its state. [`Catga::builder`] starts a [`Node`], which takes the calls.
//!
//! | to | see |
//! |---|---|
//! | read one aggregate, or list many by an index | [`States`] |
//! | keep a read model in memory, or in SQL | [`macro@projection`] and [`View`]; [`macro@table`] and [`Table`] |
//! | react to events | the subscribers of a [`macro@service`], and [`Delivery`] |
//! | run a background job, now or later | [`Tx::send`] |
//! | run a job by cron | [`Schedule`] |
//! | run a workflow of several steps, and compensate them | [`Saga`] |
//! | retry work, and react to its last failure | [`resilience::Retry`], [`failures`] |
//! | call another system through a circuit breaker or a rate limit | the resilience policy [`Outside`] |
//! | hold a lock, or run a task on one node | [`Lease`], [`Builder::singleton`] |
//! | give a value only one owner | [`Unique`] |
//! | add middleware, or divide a large program | [`Layer`], [`Module`] |
//! | read past events and states | [`history`] |
//! | encrypt personal data, so that it can be erased | [`Personal`], [`BlindIndex`] |
//! | use an outbox or an inbox with Kafka, RabbitMQ or NATS | [`bridges`] |
//! | call other applications, or divide one into shards | [`applications`] |
#![cfg_attr(
    feature = "http",
    doc = "| serve HTTP, with OpenAPI and authentication | [`Routes`], [`serve()`], [`http`] |"
)]
#![cfg_attr(
    feature = "cluster",
    doc = "| keep the data on disk, or on a Raft cluster | [`DataDir`], [`Cluster`] |",
    doc = "| check, dump or restore the data of a stopped node | [`tools`] |"
)]
#![cfg_attr(
    feature = "servers",
    doc = "| keep the data in NATS, PostgreSQL, Redis or MongoDB | [`Servers`] |"
)]
#![cfg_attr(
    feature = "config",
    doc = "| take settings from `catga.toml` and the environment | [`Config`] |"
)]
#![cfg_attr(feature = "logging", doc = "| write logs and traces | [`logging`], [`telemetry`] |")]
#![cfg_attr(
    feature = "enrolment",
    doc = "| give certificates to new nodes by one-time tokens | [`enrolment`] |"
)]
//! | see the health of a node, make backups and repair work | [`status`], [`admin`] |
//! | write a backend, or replace the clocks and files | [`backend`], [`tables`], [`host`] |
//!
//! The [`prelude`] has the items that most programs need. [`plumbing`] has those that the macros implement, and that a
//! program rarely writes.
//!
//! Three other crates belong to Catga. `catga-testkit` tests handlers, sagas and clusters in virtual time. `catga-fleet`
//! starts the nodes of a program with one command. `catga-cli` has `catga new` and the commands for operators.
//! The manual, with a tutorial, guides and pages for operators, is the folder `docs` of the repository.
//!
//! # Features
//!
//! The first five are on by default. Without any, a node runs in memory.
//!
//! | feature | adds | turns on |
//! |---|---|---|
//! | `cluster` | a journal on disk, `.data_dir(…)` and `.cluster(…)`; the module `tools` | |
//! | `config` | the module `config` | `cluster` |
//! | `http` | the module `http`, and `serve` | |
//! | `dashboard` | the page at `/cluster/dashboard/` | `http` |
//! | `logging` | the modules `logging` and `telemetry` | |
//! | `https` | HTTPS, and authentication by client certificates | `http` |
//! | `passwords` | slow hashes of passwords | |
//! | `tokens` | authentication by JSON Web Tokens | `http` |
//! | `tls` | mutual TLS between nodes | `cluster` |
//! | `enrolment` | the module `enrolment` | `http`, `tls` |
//! | `nats` | `.nats(…)`: nodes that connect through NATS, with the journal in JetStream; outboxes and inboxes for JetStream | `servers` |
//! | `redis` | the journal of such nodes in Redis or Valkey | `nats` |
//! | `mongodb` | the journal of such nodes in MongoDB | `nats` |
//! | `mongodb-srv` | also its URLs with `mongodb+srv://` | `mongodb` |
//! | `postgres` | `.postgres(…)`: the journal in PostgreSQL; tables that all nodes share there | `servers` |
//! | `servers` | the code that those share; choose one of them instead | `cluster` |
//! | `s3` | backups in a bucket: `s3://BUCKET/PREFIX` in place of their directory, and `S3` | `cluster` |
//! | `sqlite` | tables in SQLite | |
//! | `kafka`, `rabbitmq` | outboxes and inboxes for these brokers; `kafka` needs make, a C++ compiler, pkg-config and the headers of OpenSSL to build | |
//! | `personal` | `RootKeys`, for [`Personal`] data that can be erased | |
//! | `json` | `Json`, as the format of a message | |
//! | `otlp` | the export of traces to an OpenTelemetry collector by HTTP, or into the program's SDK | `logging` |
//! | `otlp-grpc` | that export by gRPC | `otlp` |

#![cfg_attr(docsrs, feature(doc_cfg))]

mod catga;
mod error;
mod formats;
mod password;
mod personal;
mod private;
#[cfg(all(doctest, feature = "http", feature = "logging"))]
mod readme;
mod saga;
#[cfg(feature = "http")]
mod serve;
mod unique;

pub mod admin;
pub mod applications;
pub mod backend;
pub mod bridges;
#[cfg(feature = "config")]
pub mod config;
#[cfg(feature = "enrolment")]
pub mod enrolment;
pub mod failures;
pub mod history;
#[cfg(feature = "logging")]
pub mod logging;
pub mod plumbing;
pub mod prelude;
pub mod resilience;
pub mod status;
pub mod tables;
#[cfg(feature = "logging")]
pub mod telemetry;
pub mod text;
#[cfg(feature = "cluster")]
pub mod tools;

#[doc(hidden)]
pub mod __private;

pub use crate::admin::{Backup, Backups};
#[cfg(feature = "cluster")]
pub use crate::backend::cluster::{Cluster, InCluster};
#[cfg(feature = "cluster")]
pub use crate::backend::data_dir::{DataDir, OnDisk};
#[cfg(feature = "nats")]
pub use crate::backend::tape::{JournalStore, Nats};
#[cfg(feature = "servers")]
pub use crate::backend::tape::{OnServers, Servers};
pub use crate::catga::Catga;
#[cfg(feature = "config")]
pub use crate::config::{Config, WithConfig};
pub use crate::error::{Error, Result};
#[cfg(feature = "json")]
pub use crate::formats::Json;
pub use crate::formats::MessagePack;
pub use crate::history::At;
pub use crate::password::Password;
pub use crate::personal::{PersonErased, PersonStream, Personal};
#[cfg(feature = "personal")]
pub use crate::personal::{RootKeys, RootKeysError};
pub use crate::private::Private;
pub use crate::saga::Saga;
#[cfg(feature = "http")]
pub use crate::serve::serve;
pub use crate::unique::{OwnerChanged, Unique, UniqueValue};
#[cfg(feature = "http")]
pub use axum;
#[cfg(feature = "http")]
#[doc(inline)]
pub use catga_http::{self as http, Routes};
#[cfg(feature = "mongodb")]
pub use catga_mongodb::{Mongo, mongodb};
#[cfg(feature = "postgres")]
pub use catga_postgres::Postgres;
#[cfg(feature = "tls")]
pub use catga_raft::{Tls, certificate_name};
#[cfg(feature = "redis")]
pub use catga_redis_adapter::Redis;
#[cfg(feature = "s3")]
pub use catga_s3::S3;
/// The macros of utoipa expand to paths that begin with `utoipa`: `use catga::utoipa::{self, ToSchema};`.
#[cfg(feature = "http")]
pub use utoipa;
pub use uuid::Uuid;

pub use catga_derive::{
    Command, DomainError, Event, Id, IndexKey, Past, Query, aggregate, contract, projection,
    service, table,
};
#[cfg(feature = "cluster")]
pub use catga_engine::ENGINE_VERSION;
#[doc(inline)]
pub use catga_host as host;
pub use catga_host::{Environment, VariableError};
pub use catga_runtime::{
    Appended, Appending, Asking, BlindIndex, Builder, CallOptions, Client, Lease, LeaseRequest,
    Limits, List, Module, Node, NodeHandle, Outside, OutsideError, Progress, ProgressReporter,
    Schedule, SendState, Sending, SingletonResult, StartError, StartFault, States, Wiring,
    read_locally,
};
pub use catga_vocabulary::saga::{NextAll, Step, Waits};
pub use catga_vocabulary::{
    Aggregate, Answer, AnyOf, Boundary, Calendar, Call, CipherError, Class, Command, Condition,
    Context, Contract, DecodeError, Delivery, DomainError, EncodeError, Event, EventMeta, Failure,
    Fault, FaultCode, FaultKind, FieldFault, FieldFaults, FoldError, Format, Grants, Handle, Index,
    IndexKey, Layer, Loaded, Message, MessageId, Missed, NoError, NodeName, Offset, Opened,
    Outcome, Page, Paged, ParsePositionError, Past, Person, PersonCipher, Position, Projection,
    Query, ReadLevel, RecordedEvent, RejectionKind, Replied, Report, Request, Rows,
    ScheduleOptions, SendOptions, Service, SessionId, Settled, SqlValue, Stream, StreamEvent,
    StreamKey, StreamName, Subscriber, SubscriberError, Table, TableProjection, Tag, Timestamp,
    ToSqlValue, TraceContext, TwoWayPaged, Tx, View, Wire, Words, rows,
};
