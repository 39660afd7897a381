//! The order service as an application that exports its commands and events.

use anyhow::Result;
use catga::applications::{Export, Import, NatsCalls};
use catga::prelude::*;
use catga::status::Survives;
use catga_servers::Nats;
use tempfile::TempDir;
use tokio::task::JoinSet;

use crate::orders::{self, CreateOrder, GetOrder, OrderCreated};
use crate::process_cluster::directory;

const CALLEE: &str = "orders";
const CALLER: &str = "caller";

/// The tasks that fill a journal.
const WRITERS: u64 = 256;

contract! { pub(crate) OrdersApi: CreateOrder, GetOrder }

/// Imports from the order service on the NATS server at `url`.
pub(crate) fn import(url: &str) -> Import {
    Import::new(CALLEE, NatsCalls::new(url, CALLER))
}

/// Starts a client: a node in memory with only an import.
pub(crate) async fn start_client(url: &str) -> Result<Node> {
    let builder = Catga::builder().import(import(url).contract::<OrdersApi>());
    Ok(builder.durability_min(Survives::Nothing).start().await?)
}

/// A node on disk, with a NATS server of its own.
pub(crate) struct Callee {
    pub(crate) node: Node,
    nats: Nats,
    _dir: TempDir,
}

impl Callee {
    /// Starts it with so many orders in its journal.
    pub(crate) async fn start(orders: u64) -> Result<Self> {
        let (nats, dir) = (Nats::start("jetstream: false")?, directory()?);
        let export = Export::new().contract::<OrdersApi>().events::<(OrderCreated,)>();
        let export = export.caller(CALLER).over(NatsCalls::new(nats.url(), CALLEE));
        let builder = orders::with_service(Catga::builder().data_dir(dir.path()));
        let node = builder.export(export).start().await?;
        let mut writers = JoinSet::new();
        for first in 0..WRITERS {
            let node = node.clone();
            writers.spawn(async move {
                for number in (first..orders).step_by(WRITERS as usize) {
                    node.send(CreateOrder::sample(number)).await?;
                }
                anyhow::Ok(())
            });
        }
        writers.join_all().await.into_iter().collect::<Result<()>>()?;
        Ok(Self { node, nats, _dir: dir })
    }

    /// The URL of its NATS server.
    pub(crate) fn url(&self) -> String {
        self.nats.url()
    }

    /// Stops the node before its server and its directory go.
    pub(crate) async fn stop(self) {
        self.node.shutdown().await;
    }
}
