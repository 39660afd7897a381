use anyhow::Result;
use catga_servers::{MongoSet, Nats, NatsCluster, Postgres, Redis};

use crate::process_cluster::Backend;

/// A system that holds the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Store {
    JetStream,
    Postgres,
    Redis,
    Mongo,
}

/// The running servers of a store. They end when this is dropped.
pub(super) enum StoreServers {
    JetStream(NatsCluster),
    Postgres(Postgres),
    /// NATS connects the nodes.
    Redis(Redis, Box<Nats>),
    Mongo(MongoSet, Box<Nats>),
}

impl Store {
    pub(super) const ALL: [Self; 4] = [Self::JetStream, Self::Postgres, Self::Redis, Self::Mongo];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::JetStream => "jetstream",
            Self::Postgres => "postgres",
            Self::Redis => "redis",
            Self::Mongo => "mongodb",
        }
    }

    /// The settings that decide the cost of a write.
    pub(super) fn settings(self) -> &'static str {
        match self {
            Self::JetStream => "R3, no fsync",
            Self::Postgres => "fsync=on",
            Self::Redis => "appendfsync always",
            Self::Mongo => "3 members, majority, j",
        }
    }

    pub(super) fn start(self) -> Result<StoreServers> {
        Ok(match self {
            Self::JetStream => StoreServers::JetStream(NatsCluster::start("")?),
            Self::Postgres => StoreServers::Postgres(Postgres::start(&["fsync=on"])?),
            Self::Redis => StoreServers::Redis(Redis::start(&[])?, Box::new(Nats::start("")?)),
            Self::Mongo => StoreServers::Mongo(MongoSet::start(3)?, Box::new(Nats::start("")?)),
        })
    }
}

impl StoreServers {
    /// The options of nodes that use these servers.
    pub(super) fn backend(&self) -> Backend {
        let none = Backend::default();
        match self {
            Self::JetStream(cluster) => Backend { nats: Some(cluster.urls()), ..none },
            Self::Postgres(server) => Backend { postgres: Some(server.url()), ..none },
            Self::Redis(server, nats) => {
                Backend { nats: Some(nats.url()), redis: Some(server.url()), ..none }
            }
            Self::Mongo(set, nats) => {
                Backend { nats: Some(nats.url()), mongodb: Some(set.url()), ..none }
            }
        }
    }
}
