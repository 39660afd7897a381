//! One process of the tills, or of the kiosk of a soak.

use std::path::PathBuf;
use std::time::Duration;

use catga::prelude::*;
use catga::status::Survives;
use catga::{Cluster, DataDir, Environment, Limits, Mongo, Nats, Postgres, Redis, Servers};

use super::soak::heap::Heap;
use super::soak::kiosk::{self, Kiosk};
use super::tills::{self, Tills};
use super::{Backend, Trial};

/// The variable with the path of the bank's file.
pub(super) const BANK: &str = "BANK_FILE";

/// What the nodes keep of the log on a server: more than a failover loses, and less than a minute of orders.
const RETAINED_BYTES: usize = 2 << 20;

/// Runs a node of a [`Workload`](crate::Workload) until a signal stops it. The environment has its addresses.
///
/// # Errors
/// When the node does not start, or fails.
pub async fn serve_node(backend: Backend, trial: Trial, segment_bytes: u64) -> catga::Result<()> {
    let _logging = catga::logging::start()?;
    let path = |name| -> catga::Result<PathBuf> {
        Ok(Environment::of_process().path(name)?.ok_or_else(|| Fault::internal(name))?)
    };
    let (bank, dir) = (path(BANK)?, path("DATA_DIR")?);
    // The log is short too, so that a node that was down needs a snapshot with compacted segments.
    let data = DataDir::new(dir)
        .history_segment_bytes(segment_bytes)
        .checkpoint_bytes(segment_bytes as usize)
        .log_kept_bytes(segment_bytes as usize)
        .segment_bytes(segment_bytes * 2);
    let mut limits = Limits::default();
    limits.ended_sagas = Duration::from_secs(1);
    limits.forget_interval = Duration::from_millis(500);
    limits.compaction_interval = Duration::from_secs(1);
    let mut builder = Catga::builder().limits(limits);
    let routes = match trial {
        Trial::Faults => {
            builder = builder.service(|wiring| Tills {
                bank,
                view: wiring.projection(),
                table: wiring.table(),
            });
            tills::routes()
        }
        Trial::Soak(soak) => {
            builder = builder.service(|_| Heap::watch()).service(move |wiring| Kiosk {
                node: wiring.node_handle(),
                sales: wiring.projection(),
                soak,
            });
            kiosk::routes()
        }
    };
    let variables = Environment::of_process();
    let nats = || Nats::from_variables(&variables).map(Nats::open_port);
    let (builder, servers) = match backend {
        Backend::Raft => (builder, None),
        Backend::Nats => (builder, Some(Servers::from(nats()?))),
        Backend::Redis => {
            (builder, Some(nats()?.journal(Redis::from_variables(&variables)?).into()))
        }
        Backend::Mongodb => {
            (builder, Some(nats()?.journal(Mongo::from_variables(&variables)?).into()))
        }
        Backend::Postgres => (
            builder.tables(Postgres::from_variables(&variables)?),
            Some(Postgres::from_variables(&variables)?.into()),
        ),
    };
    let node = match servers {
        None => builder.cluster(Cluster::from_env()?.data_dir(data)).start().await?,
        Some(servers) => {
            let servers = servers.app("catga").cut_log().retained_bytes(RETAINED_BYTES);
            // Servers that lose their last records are among the faults.
            let builder = builder.durability_min(Survives::Nothing);
            builder.servers(servers).data_dir(data).start().await?
        }
    };
    Ok(catga::serve(node, routes).await?)
}
