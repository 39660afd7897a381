//! The private servers of a backend. Each syncs what it acknowledges.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use catga_servers::{Mongo, MongoSet, Nats, NatsCluster, PostgresPair, Redis};

use super::{Backend, PATIENCE};

/// How the name of the journal's stream begins. The stream of the pointer lacks the last character.
const JOURNAL_STREAM: &str = "CATGA_catga_";

/// Ends an outage of the servers.
pub(super) type Recovery<'a> = Box<dyn FnOnce() -> Result<()> + 'a>;

pub(super) enum Servers {
    None,
    Nats(NatsCluster),
    Postgres(Box<PostgresPair>),
    Redis(Redis, Box<Nats>),
    Mongo(MongoSet, Box<Nats>),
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
            Backend::Mongodb => {
                let set = MongoSet::start_with(3, Duration::from_secs(2), &[])?;
                Self::Mongo(set, Nats::start("")?.into())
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
            Self::Mongo(set, nats) => {
                vec![("Mongo__Connection", set.url()), ("Nats__Url", nats.url())]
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
            Self::Mongo(set, _) => set.servers.iter_mut().filter_map(Mongo::pid).collect(),
        }
    }

    /// Kills the server that accepts writes. Another one takes over with all that is durable, at the latest in the
    /// recovery.
    pub(super) fn fail_over(&mut self) -> Result<Recovery<'_>> {
        Ok(match self {
            Self::None => Box::new(|| Ok(())),
            Self::Nats(nats) => {
                let leader = journal_leader(nats)?;
                nats.servers[leader].kill()?;
                Box::new(move || {
                    nats.servers[leader].restart()?;
                    nats.wait_until_ready()
                })
            }
            Self::Postgres(pair) => {
                pair.crash_primary()?;
                Box::new(move || pair.promote_standby())
            }
            Self::Redis(redis, _) => {
                let replica = redis.kill_when_replicated()?;
                Box::new(move || redis.replace_with(replica))
            }
            Self::Mongo(set, _) => {
                let primary = set.elect()?;
                set.servers[primary].kill()?;
                Box::new(move || set.servers[primary].restart())
            }
        })
    }

    /// Kills all servers. The recovery starts them again.
    pub(super) fn crash(&mut self) -> Result<Recovery<'_>> {
        Ok(match self {
            Self::None => Box::new(|| Ok(())),
            Self::Nats(nats) => {
                nats.kill()?;
                Box::new(move || {
                    nats.restart()?;
                    nats.wait_until_ready()
                })
            }
            Self::Postgres(pair) => {
                pair.primary.crash()?;
                pair.standby.crash()?;
                Box::new(move || {
                    pair.primary.resume()?;
                    pair.standby.resume()
                })
            }
            Self::Redis(redis, nats) => {
                redis.kill()?;
                nats.kill()?;
                Box::new(move || {
                    redis.restart()?;
                    nats.restart()
                })
            }
            Self::Mongo(set, nats) => {
                set.kill()?;
                nats.kill()?;
                Box::new(move || {
                    set.restart()?;
                    nats.restart()
                })
            }
        })
    }
}

/// Waits until a server leads the stream of the journal, and returns its index.
fn journal_leader(nats: &NatsCluster) -> Result<usize> {
    let since = Instant::now();
    loop {
        if let Some(leader) = nats.stream_leader(JOURNAL_STREAM) {
            return Ok(leader);
        }
        ensure!(since.elapsed() < PATIENCE.limit(), "no server leads a stream {JOURNAL_STREAM}*");
        sleep(Duration::from_millis(100));
    }
}
