//! The private servers of a backend. Each syncs what it acknowledges.

use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use catga_servers::{Nats, NatsCluster, PostgresPair, Redis};

use super::Backend;

pub(super) enum Servers {
    None,
    Nats(NatsCluster),
    Postgres(Box<PostgresPair>),
    Redis(Redis, Box<Nats>),
}

impl Servers {
    pub(super) fn start(backend: Backend) -> Result<Self> {
        Ok(match backend {
            Backend::Raft => Self::None,
            Backend::Nats => Self::Nats(NatsCluster::start("jetstream { sync_interval: always }")?),
            Backend::Postgres => Self::Postgres(PostgresPair::start(&["fsync=on"])?.into()),
            Backend::Redis => {
                let redis = Redis::start(&["repl-diskless-sync-delay 0"])?;
                Self::Redis(redis, Nats::start("")?.into())
            }
        })
    }

    /// The variables by which a node finds the servers.
    pub(super) fn variables(&self) -> Vec<(&'static str, String)> {
        match self {
            Self::None => Vec::new(),
            Self::Nats(nats) => {
                vec![("Nats__Url", nats.urls()), ("Nats__Monitor", nats.monitor_urls())]
            }
            // It has precedence over `Postgres__Connection`, which the environment of the harness cannot override then.
            Self::Postgres(pair) => vec![("DATABASE_URL", pair.url())],
            Self::Redis(redis, nats) => {
                vec![("Redis__Connection", redis.url()), ("Nats__Url", nats.url())]
            }
        }
    }

    /// The processes that store the journal.
    pub(super) fn pids(&mut self) -> Vec<u32> {
        match self {
            Self::None => Vec::new(),
            Self::Nats(nats) => nats.servers.iter_mut().filter_map(Nats::pid).collect(),
            Self::Postgres(pair) => {
                pair.primary.pid().into_iter().chain(pair.standby.pid()).collect()
            }
            Self::Redis(redis, _) => redis.pid().into_iter().collect(),
        }
    }

    /// Kills the server that accepts writes. Another one takes over, at the latest after `outage`.
    pub(super) fn fail_over(&mut self, outage: Duration) -> Result<()> {
        match self {
            Self::None => Ok(()),
            Self::Nats(nats) => {
                // During an election any server will do.
                let leader = nats.stream_leader("").unwrap_or_default();
                nats.servers[leader].kill()?;
                sleep(outage);
                nats.servers[leader].restart()?;
                nats.wait_until_ready()
            }
            Self::Postgres(pair) => pair.fail_over(outage),
            Self::Redis(redis, _) => redis.fail_over(outage),
        }
    }

    /// Kills all servers, and starts them again after `outage`.
    pub(super) fn crash(&mut self, outage: Duration) -> Result<()> {
        match self {
            Self::None => Ok(()),
            Self::Nats(nats) => {
                nats.kill()?;
                sleep(outage);
                nats.restart()?;
                nats.wait_until_ready()
            }
            Self::Postgres(pair) => {
                pair.primary.crash()?;
                pair.standby.crash()?;
                sleep(outage);
                pair.primary.resume()?;
                pair.standby.resume()
            }
            Self::Redis(redis, nats) => {
                redis.kill()?;
                nats.kill()?;
                sleep(outage);
                redis.restart()?;
                nats.restart()
            }
        }
    }
}
