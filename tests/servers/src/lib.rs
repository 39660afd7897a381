//! Real servers for tests and benchmarks: PostgreSQL, PgBouncer, Redis, MongoDB, NATS, RabbitMQ, and two brokers for
//! Kafka.
//!
//! `cargo xtask test` installs missing servers [once](install_missing), before the first test. Each test then starts a
//! private server on a free port. The server stops when the test ends or is killed.

mod browser;
#[cfg(feature = "certificates")]
mod certificates;
mod install;
mod missing;
mod mock_kafka;
mod mongo;
mod nats;
mod pgbouncer;
mod pip;
mod port;
mod postgres;
mod process;
mod program;
mod rabbitmq;
mod redis;
mod tansu;
mod user;

pub use browser::{NODE, install_chromium_if_missing};
#[cfg(feature = "certificates")]
pub use certificates::{Ca, Certificates, Issued};
pub use install::install_packages;
pub use missing::install_missing;
pub use mock_kafka::MockKafka;
pub use mongo::{Mongo, MongoSet};
pub use nats::python::python_with_nats;
pub use nats::{Nats, NatsCluster};
pub use pgbouncer::PgBouncer;
pub use port::Port;
pub use postgres::{Postgres, PostgresPair};
pub use program::{MONGODB, PGBOUNCER, POSTGRES, Program, REDIS, VALGRIND};
pub use rabbitmq::RabbitMq;
pub use redis::Redis;
pub use tansu::Tansu;
