//! Starts the servers that the environment does not configure.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use catga_servers::{Mongo, MongoSet, Nats, NatsCluster, Postgres, Redis};

use crate::node::Over;

pub(crate) const NATS: &str = "Nats__Url";
pub(crate) const REDIS: &str = "Redis__Connection";
pub(crate) const POSTGRES: &str = "Postgres__Connection";
pub(crate) const MONGO: &str = "Mongo__Connection";

/// MongoDB's default is 10 s.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Private servers on free ports. They are stopped on drop.
pub(crate) struct PrivateServers {
    pub(crate) nats: Option<NatsCluster>,
    redis: Option<Redis>,
    postgres: Option<Postgres>,
    pub(crate) mongo: Option<MongoSet>,
}

/// A private server of any kind.
pub(crate) trait PrivateServer {
    fn name(&self) -> &str;
    fn url(&self) -> String;
    /// Returns `None` if the server is not running.
    fn pid(&mut self) -> Option<u32>;
    fn kill(&mut self) -> Result<()>;
    fn restart(&mut self) -> Result<()>;
}

impl PrivateServers {
    /// Starts each server that `over` needs, unless its variable `is_set`. NATS keeps its data in `dir`.
    pub(crate) fn start(over: Over, dir: &Path, is_set: impl Fn(&str) -> bool) -> Result<Self> {
        let nats = over != Over::Postgres && !is_set(NATS);
        let redis = over == Over::Redis && !is_set(REDIS);
        let postgres = over == Over::Postgres && !is_set(POSTGRES);
        let mongo = over == Over::Mongodb && !is_set(MONGO);
        Ok(Self {
            nats: nats.then(|| NatsCluster::start_in(dir, "")).transpose()?,
            redis: redis.then(|| Redis::start(&[])).transpose()?,
            postgres: postgres.then(|| Postgres::start(&["fsync=on"])).transpose()?,
            mongo: mongo.then(|| MongoSet::start_with(3, ELECTION_TIMEOUT, &[])).transpose()?,
        })
    }

    /// Returns the environment variables with the addresses of these servers.
    pub(crate) fn variables(&self) -> Vec<(&'static str, String)> {
        let nats = self
            .nats
            .iter()
            .flat_map(|nats| [(NATS, nats.urls()), ("Nats__Monitor", nats.monitor_urls())]);
        let redis = self.redis.iter().map(|redis| (REDIS, redis.url()));
        let postgres = self.postgres.iter().map(|postgres| (POSTGRES, postgres.url()));
        let mongo = self.mongo.iter().map(|mongo| (MONGO, mongo.url()));
        nats.chain(redis).chain(postgres).chain(mongo).collect()
    }

    pub(crate) fn all(&mut self) -> Vec<&mut dyn PrivateServer> {
        let nats = self.nats.iter_mut().flat_map(|nats| &mut nats.servers);
        let nats = nats.map(|server| server as &mut dyn PrivateServer);
        let redis = self.redis.as_mut().map(|server| server as &mut dyn PrivateServer);
        let postgres = self.postgres.as_mut().map(|server| server as &mut dyn PrivateServer);
        let mongo = self.mongo.iter_mut().flat_map(|mongo| &mut mongo.servers);
        let mongo = mongo.map(|server| server as &mut dyn PrivateServer);
        nats.chain(redis).chain(postgres).chain(mongo).collect()
    }
}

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
