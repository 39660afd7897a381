//! Starts private servers on this machine, in place of those that the environment does not name.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use catga_servers::{Mongo, MongoSet, Nats, NatsCluster, Postgres, Redis};

use crate::node::Over;

// The environment variables that name the servers.

pub(crate) const NATS: &str = "Nats__Url";
pub(crate) const REDIS: &str = "Redis__Connection";
pub(crate) const POSTGRES: &str = "Postgres__Connection";
pub(crate) const MONGO: &str = "Mongo__Connection";

/// How long the members of MongoDB wait for their primary before they elect another. The default is 10 s.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Private servers on free ports. They are stopped on drop.
pub(crate) struct PrivateServers {
    pub(crate) nats: Option<NatsCluster>,
    redis: Option<Redis>,
    postgres: Option<Postgres>,
    pub(crate) mongo: Option<MongoSet>,
}

/// A private server of any kind, so that the runner and the demo can treat all kinds alike.
pub(crate) trait PrivateServer {
    fn name(&self) -> &str;
    fn url(&self) -> String;
    /// Returns `None` if the server is not running.
    fn pid(&mut self) -> Option<u32>;
    fn kill(&mut self) -> Result<()>;
    fn restart(&mut self) -> Result<()>;
}

impl PrivateServers {
    /// Starts each server that `over` needs, unless `is_set` returns true for the name of its variable. NATS keeps its
    /// data in `dir`.
    pub(crate) fn start(over: Over, dir: &Path, is_set: impl Fn(&str) -> bool) -> Result<Self> {
        let needs_nats = over != Over::Postgres && !is_set(NATS);
        let needs_redis = over == Over::Redis && !is_set(REDIS);
        let needs_postgres = over == Over::Postgres && !is_set(POSTGRES);
        let needs_mongo = over == Over::Mongodb && !is_set(MONGO);
        Ok(Self {
            nats: needs_nats.then(|| NatsCluster::start_in(dir, "")).transpose()?,
            redis: needs_redis.then(|| Redis::start(&[])).transpose()?,
            postgres: needs_postgres.then(|| Postgres::start(&["fsync=on"])).transpose()?,
            mongo: needs_mongo
                .then(|| MongoSet::start_with(3, ELECTION_TIMEOUT, &[]))
                .transpose()?,
        })
    }

    /// Returns the environment variables with the addresses of these servers.
    pub(crate) fn variables(&self) -> Vec<(&'static str, String)> {
        let mut variables = Vec::new();
        if let Some(nats) = &self.nats {
            variables.push((NATS, nats.urls()));
            variables.push(("Nats__Monitor", nats.monitor_urls()));
        }
        if let Some(redis) = &self.redis {
            variables.push((REDIS, redis.url()));
        }
        if let Some(postgres) = &self.postgres {
            variables.push((POSTGRES, postgres.url()));
        }
        if let Some(mongo) = &self.mongo {
            variables.push((MONGO, mongo.url()));
        }
        variables
    }

    /// Returns each process, and so each member of the NATS cluster and of the MongoDB replica set.
    pub(crate) fn all(&mut self) -> Vec<&mut dyn PrivateServer> {
        let mut all: Vec<&mut dyn PrivateServer> = Vec::new();
        if let Some(nats) = &mut self.nats {
            for server in &mut nats.servers {
                all.push(server);
            }
        }
        if let Some(redis) = &mut self.redis {
            all.push(redis);
        }
        if let Some(postgres) = &mut self.postgres {
            all.push(postgres);
        }
        if let Some(mongo) = &mut self.mongo {
            for server in &mut mongo.servers {
                all.push(server);
            }
        }
        all
    }
}

// These methods do not call themselves: a method of the type takes precedence over one of the trait with the same name.

impl PrivateServer for Nats {
    fn name(&self) -> &str {
        self.name()
    }
    fn url(&self) -> String {
        self.url()
    }
    fn pid(&mut self) -> Option<u32> {
        self.pid()
    }
    fn kill(&mut self) -> Result<()> {
        self.kill()
    }
    fn restart(&mut self) -> Result<()> {
        self.restart()
    }
}

impl PrivateServer for Redis {
    fn name(&self) -> &str {
        "redis"
    }
    fn url(&self) -> String {
        self.url()
    }
    fn pid(&mut self) -> Option<u32> {
        self.pid()
    }
    fn kill(&mut self) -> Result<()> {
        self.kill()
    }
    fn restart(&mut self) -> Result<()> {
        self.restart()
    }
}

impl PrivateServer for Postgres {
    fn name(&self) -> &str {
        "postgres"
    }
    fn url(&self) -> String {
        self.url()
    }
    fn pid(&mut self) -> Option<u32> {
        self.pid()
    }
    fn kill(&mut self) -> Result<()> {
        self.crash()
    }
    fn restart(&mut self) -> Result<()> {
        self.resume()
    }
}

impl PrivateServer for Mongo {
    fn name(&self) -> &str {
        self.name()
    }
    fn url(&self) -> String {
        self.url()
    }
    fn pid(&mut self) -> Option<u32> {
        self.pid()
    }
    fn kill(&mut self) -> Result<()> {
        self.kill()
    }
    fn restart(&mut self) -> Result<()> {
        self.restart()
    }
}
