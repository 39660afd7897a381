//! The process of a node. It serves calls, and answers each line of its input with its status.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Result;
use catga::applications::{Export, Import, NatsCalls};
use catga::http::{ApiKeys, Server};
use catga::prelude::*;
use catga::{Cluster, Routes};

use super::accounts::{self, APPLICATION, AccountsApi, Bank, SHARDS};
use super::disk::Disk;

pub(crate) const NATS_CALLER: &str = "nats-caller";
pub(crate) const HTTP_CALLER: &str = "http-caller";

/// The file of API keys, in the shared directory.
pub(crate) const KEYS: &str = "keys.toml";

/// The line that shuts the node down. Its process stays, so that its counters can be read.
pub(crate) const SHUT_DOWN: &str = "shut down";

/// How the service is deployed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Layout {
    OneNode,
    /// A Raft cluster.
    ThreeNodes,
    /// Each shard is one node.
    FourShards,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) layout: Layout,
    /// The number of the member or the shard.
    pub(crate) number: usize,
    /// The addresses of all nodes.
    pub(crate) addresses: Vec<SocketAddr>,
    pub(crate) nats: String,
    /// The directory that all nodes share.
    pub(crate) dir: PathBuf,
    pub(crate) disk_bytes_per_s: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Status {
    pub(crate) is_leader: bool,
    pub(crate) written_bytes: u64,
}

impl Layout {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::OneNode => "one-node",
            Self::ThreeNodes => "three-nodes",
            Self::FourShards => "four-shards",
        }
    }

    pub(crate) fn nodes(self) -> usize {
        match self {
            Self::OneNode => 1,
            Self::ThreeNodes => 3,
            Self::FourShards => SHARDS,
        }
    }
}

impl Settings {
    pub(crate) fn urls(&self) -> Vec<String> {
        self.addresses.iter().map(|address| format!("http://{address}")).collect()
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.dir.join(self.name())
    }

    fn name(&self) -> String {
        format!("node-{}", self.number)
    }
}

/// Runs until its input closes.
pub(crate) fn run(settings: &Settings) -> Result<()> {
    // The same in all layouts, since further threads cost processor time.
    let workers = (std::thread::available_parallelism()?.get() / SHARDS).max(1);
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(workers).enable_all().build()?;
    let disk = Disk::new(settings.disk_bytes_per_s);
    let node = runtime.block_on(start(settings, disk.clone()))?;
    let keys = ApiKeys::in_file(settings.dir.join(KEYS))?;
    let server = Server::new(node.clone(), Routes::new("Accounts").callers(keys).exports());
    runtime.spawn(server.listen(settings.addresses[settings.number]).run());
    for line in io::stdin().lines() {
        let leader = node.cluster().status().leader.map(|name| name.to_string());
        if line? == SHUT_DOWN {
            runtime.block_on(node.shutdown());
        }
        let is_leader = leader == Some(settings.name());
        let status = Status { is_leader, written_bytes: disk.written_bytes() };
        writeln!(io::stdout(), "{}", serde_json::to_string(&status)?)?;
    }
    std::process::exit(0)
}

async fn start(settings: &Settings, disk: Arc<Disk>) -> Result<Node> {
    let export = |caller: &str| Export::new().contract::<AccountsApi>().caller(caller);
    let builder =
        accounts::builder(Bank(settings.dir.clone())).host(disk.host()).export(export(HTTP_CALLER));
    let builder = if settings.layout == Layout::FourShards {
        let shards = accounts::shards();
        let calls = NatsCalls::new(&*settings.nats, &*shards.applications()[settings.number]);
        let others = Import::sharded(shards.clone(), |_| calls.clone()).contract::<AccountsApi>();
        let export = export(NATS_CALLER).trusted_shards(&shards).over(calls);
        builder.shard(settings.number, others).export(export)
    } else {
        builder.export(export(NATS_CALLER).over(NatsCalls::new(&*settings.nats, APPLICATION)))
    };
    let dir = settings.data_dir();
    if settings.layout != Layout::ThreeNodes {
        return Ok(builder.data_dir(&*dir).start().await?);
    }
    let cluster = Cluster::new(APPLICATION, settings.urls())
        .name(settings.name())
        .listen(settings.addresses[settings.number])
        .secret("the secret of the cluster of the benchmark")
        .data_dir(&*dir);
    Ok(builder.cluster(cluster).start().await?)
}
