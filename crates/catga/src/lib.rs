//! A framework for commands, queries and events, with [read models](read_models), background [jobs] and [sagas].
//!
//! The same program runs as a single process, as an embedded Raft cluster, or on NATS, PostgreSQL, Redis or MongoDB.
//! With the default settings:
//!
//! - A command's [`Tx`] commits **exactly once**, with its events and jobs, across crashes and a day of retries under
//!   its idempotency key. So does that of each job, subscriber and step of a saga.
//! - A deployment answers a command once it would survive a power failure, or it does not start.
//! - A read at any node shows each acknowledged write. A transaction commits only if what it has read is unchanged.
//! - A server does not listen beyond loopback until the program says who may call. No authenticated caller gets the
//!   answer of another, and no tenant the streams of another.
//! - A release whose types do not fit the stored events does not start. A job waits for a release that reads it whole.
//!
//! The page `docs/reference/guarantees.md` of the repository has the exact claims and their limits.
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
//! | decide by the state of a stream | [`aggregates`] |
//! | list aggregates by an index, or keep a read model in memory or in SQL | [`read_models`] |
//! | react to events | [`subscribers`] |
//! | run a background job now, later or by cron | [`jobs`] |
//! | run a workflow of several steps, and compensate them | [`sagas`] |
//! | retry work, or call another system through a circuit breaker or a rate limit | [`resilience`] |
//! | react to work that was given up | [`failures`] |
//! | send a command with options, and handle its fault | [`messages`], [`errors`] |
//! | hold a lock, or run a task on one node | [`leases`] |
//! | give a value only one owner | [`unique`] |
//! | add middleware, or divide a large program | [`layers`], [`Module`] |
//! | read past events and states | [`history`] |
//! | encrypt personal data, so that it can be erased | [`personal`] |
//! | store messages in another format | [`formats`] |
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
//! program rarely writes. The root also re-exports the most used items of the other modules.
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
//! | `personal` | `RootKeys`, for [`personal`] data that can be erased | |
//! | `json` | `Json`, as the format of a message | |
//! | `otlp` | the export of traces to an OpenTelemetry collector by HTTP, or into the program's SDK | `logging` |
//! | `otlp-grpc` | that export by gRPC | `otlp` |

#![cfg_attr(docsrs, feature(doc_cfg))]

mod catga;
mod password;
mod private;
#[cfg(all(doctest, feature = "http", feature = "logging"))]
mod readme;
#[cfg(feature = "http")]
mod serve;

pub mod admin;
pub mod aggregates;
pub mod applications;
pub mod backend;
pub mod bridges;
#[cfg(feature = "config")]
pub mod config;
#[cfg(feature = "enrolment")]
pub mod enrolment;
pub mod errors;
pub mod failures;
pub mod formats;
pub mod history;
pub mod jobs;
pub mod layers;
pub mod leases;
#[cfg(feature = "logging")]
pub mod logging;
pub mod messages;
pub mod personal;
pub mod plumbing;
pub mod prelude;
pub mod read_models;
pub mod resilience;
pub mod sagas;
pub mod status;
pub mod subscribers;
pub mod tables;
#[cfg(feature = "logging")]
pub mod telemetry;
pub mod text;
#[cfg(feature = "cluster")]
pub mod tools;
pub mod unique;

#[doc(hidden)]
pub mod __private;

pub use crate::catga::Catga;
#[doc(inline)]
pub use crate::errors::{Error, Result};
pub use crate::password::Password;
pub use crate::private::Private;
#[cfg(feature = "http")]
pub use crate::serve::serve;
#[cfg(feature = "http")]
pub use axum;
pub use catga_derive::{
    Command, DomainError, Event, Id, Past, Query, aggregate, contract, service,
};
#[doc(inline)]
pub use catga_host as host;
#[cfg(feature = "http")]
#[doc(inline)]
pub use catga_http::{self as http, Routes};
pub use catga_runtime::{Builder, Client, Limits, Module, Node, NodeHandle, Wiring};
pub use catga_vocabulary::{
    Answer, Command, DomainError, Event, EventMeta, Failure, Fault, FieldFaults, Message, NoError,
    Past, Query, Tag, Timestamp, Tx,
};
/// The macros of utoipa expand to paths that begin with `utoipa`: `use catga::utoipa::{self, ToSchema};`.
#[cfg(feature = "http")]
pub use utoipa;
pub use uuid::Uuid;

// Programs use these by their short paths too. Rustdoc shows each on the page of its module.
#[doc(no_inline)]
pub use crate::{
    admin::{Backup, Backups},
    aggregates::{FoldError, Loaded, Stream, StreamEvent},
    errors::FaultCode,
    formats::MessagePack,
    history::{At, Position, RecordedEvent},
    host::{Environment, VariableError},
    jobs::{Calendar, Missed, Progress, Schedule, SendState},
    layers::{Call, Layer, Settled},
    leases::{Lease, SingletonResult},
    messages::{CallOptions, Context, TraceContext},
    personal::{BlindIndex, PersonErased, Personal},
    read_models::{
        AnyOf, IndexKey, Page, Paged, Rows, States, Table, TableProjection, TwoWayPaged, View,
        Words, projection, read_locally, rows, table,
    },
    resilience::{Outside, OutsideError},
    sagas::Saga,
    subscribers::Delivery,
    unique::{Unique, UniqueValue},
};

#[cfg(feature = "nats")]
#[doc(no_inline)]
pub use crate::backend::Nats;
#[cfg(feature = "postgres")]
#[doc(no_inline)]
pub use crate::backend::Postgres;
#[cfg(feature = "redis")]
#[doc(no_inline)]
pub use crate::backend::Redis;
#[cfg(feature = "s3")]
#[doc(no_inline)]
pub use crate::backend::S3;
#[cfg(feature = "cluster")]
#[doc(no_inline)]
pub use crate::backend::{Cluster, DataDir, ENGINE_VERSION, InCluster, OnDisk};
#[cfg(feature = "mongodb")]
#[doc(no_inline)]
pub use crate::backend::{Mongo, mongodb};
#[cfg(feature = "servers")]
#[doc(no_inline)]
pub use crate::backend::{OnServers, Servers};
#[cfg(feature = "config")]
#[doc(no_inline)]
pub use crate::config::{Config, WithConfig};
#[cfg(feature = "json")]
#[doc(no_inline)]
pub use crate::formats::Json;
#[cfg(feature = "personal")]
#[doc(no_inline)]
pub use crate::personal::RootKeys;
