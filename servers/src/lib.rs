//! Real servers for tests and benchmarks: PostgreSQL, PgBouncer, Redis, NATS, RabbitMQ, Tansu for Kafka.
//!
//! `cargo xtask test` installs missing ones [once](install_missing), before the first test. Each test then starts a
//! private server on a free port, which ends with the test, also if that is killed.

mod install;
mod missing;
mod nats;
mod pgbouncer;
mod port;
mod postgres;
mod process;
mod program;
mod rabbitmq;
mod redis;
mod tansu;
mod user;

pub use install::install_packages;
pub use missing::install_missing;
pub use nats::{Nats, NatsCluster};
pub use pgbouncer::PgBouncer;
pub use port::Port;
pub use postgres::Postgres;
pub use program::{PGBOUNCER, POSTGRES, Program, REDIS};
pub use rabbitmq::RabbitMq;
pub use redis::Redis;
pub use tansu::Tansu;
