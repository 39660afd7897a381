//! Real servers for tests and benchmarks: PostgreSQL, PgBouncer, Redis, MongoDB, NATS, RabbitMQ, SeaweedFS, an
//! issuer of tokens, and the API server of Kubernetes.
//!
//! `cargo xtask test` installs missing servers [once](install_missing), before the first test. Each test then starts a
//! private server on a free port. The server stops when the test ends or is killed.

mod browser;
mod build_tools;
#[cfg(feature = "certificates")]
mod certificates;
mod cloudevents;
mod http;
mod http_stub;
mod install;
mod issuer;
mod kubernetes;
mod missing;
mod mongo;
mod nats;
mod needs;
mod npm;
mod openapi;
mod openssl;
mod pgbouncer;
mod pip;
mod port;
mod postgres;
mod process;
mod program;
mod rabbitmq;
mod redis;
mod seaweed;
mod tinyproxy;
mod typescript;
mod unpack;
mod user;

pub use browser::{NODE, install_chromium_if_missing};
pub use build_tools::install_build_tools;
#[cfg(feature = "certificates")]
pub use certificates::{Ca, Certificates, Issued};
pub use cloudevents::python_with_cloudevents;
pub use http_stub::HttpStub;
pub use install::install_packages;
pub use issuer::Issuer;
pub use kubernetes::{KUBERNETES, Kubernetes};
pub use missing::Missing;
pub use mongo::{Mongo, MongoSet};
pub use nats::python::python_with_nats;
pub use nats::{Nats, NatsCluster};
pub use needs::install_missing;
pub use npm::npm;
pub use openapi::{ApiCheck, Example};
pub use openssl::{OpenSsl, OpenSslServer};
pub use pgbouncer::PgBouncer;
pub use port::Port;
pub use postgres::{Postgres, PostgresPair};
pub use program::{
    BTRFS, CARGO_DENY, E2FSPROGS, IPROUTE, MONGODB, OPENSSL, PGBOUNCER, POSTGRES, PROMTOOL,
    Program, REDIS, SEAWEEDFS, TINYPROXY, VALGRIND,
};
pub use rabbitmq::RabbitMq;
pub use redis::Redis;
pub use seaweed::Seaweed;
pub use tinyproxy::Tinyproxy;
pub use typescript::run_typescript_client;
pub use user::{is_root, require_root};
