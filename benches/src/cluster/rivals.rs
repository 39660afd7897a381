//! Other replicated databases from Debian packages: three servers of each, with their own
//! directories and ports, for the whole benchmark.

mod etcd;
mod etcd_api;
mod jetstream;

use std::time::Duration;

use anyhow::{Context, Result};
use harness::server::program;
use harness::{Measurement, Options};
use tokio::runtime::Runtime;

use self::etcd::Etcd;
use self::jetstream::JetStream;
use super::WRITE_LEADER;

/// The installed databases.
pub(super) struct OtherDatabases {
    etcd: Option<Etcd>,
    jetstream: Option<JetStream>,
    missing: Vec<String>,
}

impl OtherDatabases {
    pub(super) fn start(runtime: &Runtime, options: &Options) -> Result<Self> {
        let mut rivals = Self { etcd: None, jetstream: None, missing: Vec::new() };
        let mut find = |subject: &str, name: &str| {
            let found = options.wants(subject).then(|| program(name))?;
            if found.is_none() {
                let what = format!("MISSING: {subject}, since the program {name} is not here.");
                rivals.missing.push(what);
            }
            found
        };
        let (etcd, nats) = (find("etcd", "etcd"), find("jetstream", "nats-server"));
        if let Some(program) = etcd {
            let started = runtime.block_on(Etcd::start(&program));
            rivals.etcd = Some(started.context("cannot start etcd")?);
        }
        if let Some(program) = nats {
            let started = runtime.block_on(JetStream::start(&program));
            rivals.jetstream = Some(started.context("cannot start nats-server")?);
        }
        Ok(rivals)
    }

    /// Returns the missing subjects, with reasons.
    pub(super) fn missing(&self) -> &[String] {
        &self.missing
    }

    pub(super) fn measurements<'a>(
        &'a self,
        runtime: &'a Runtime,
        clients: usize,
        time: Duration,
    ) -> Vec<Measurement<'a>> {
        let mut measurements = Vec::new();
        let mut measurement = |subject, settings, round| {
            let (case, clients) = (WRITE_LEADER.to_owned(), Some(clients));
            measurements.push(Measurement { case, subject, settings, clients, round });
        };
        if let Some(etcd) = &self.etcd {
            let round = move || runtime.block_on(etcd.put(clients, time));
            measurement("etcd", "put, as it comes", Box::new(round));
        }
        if let Some(jetstream) = &self.jetstream {
            let round = move || runtime.block_on(jetstream.publish(clients, time));
            measurement("jetstream", "R3, file, no fsync", Box::new(round));
        }
        measurements
    }
}
