//! The node process: it serves as in production and answers requests of its parent.

use std::io::{BufRead, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process;
use std::time::Duration;

use anyhow::{Context, Result};
use catga::http::post;
use catga::read_models::ReadLevel;
use catga::{Catga, Cluster, Environment, InCluster, Limits, Node, OnDisk};
use catga_cli::certificates;
use serde::Serialize;
use tokio::runtime::Builder;
use tracing_subscriber::prelude::*;

use super::control::{Audit, ControlRequest};
use super::{Backend, in_process, lease, name};
use crate::orders::{self, CountOrders, GetOrder, OrderId, SlowOrders};
use crate::saga::schedules::Renewals;
use crate::saga::service::{PATH, RunSteps, Sagas};

/// Options of a node.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct NodeArgs {
    /// Index of this node's port
    #[arg(long)]
    pub(super) number: usize,
    /// Ports of all nodes; a single node has no cluster
    #[arg(long, value_delimiter = ',')]
    pub(super) ports: Vec<u16>,
    /// Data directory
    #[arg(long)]
    pub(super) dir: PathBuf,
    /// Use TLS between nodes, with the certificates in this directory
    #[arg(long)]
    pub(super) tls: Option<PathBuf>,
    /// Run the sagas too
    #[arg(long)]
    pub(super) sagas: bool,
    /// Switch telemetry on, and export traces to this address
    #[arg(long)]
    pub(super) collector: Option<SocketAddr>,
    /// The lease time in milliseconds, in place of the default
    #[arg(long)]
    pub(super) lease_ms: Option<u64>,
    #[command(flatten)]
    pub(super) backend: Backend,
}

pub(super) const CLUSTER: &str = "bench";

impl NodeArgs {
    pub(super) fn name(&self) -> String {
        name(self.number)
    }

    fn cluster(&self) -> Cluster {
        let member = |port: &u16| format!("http://127.0.0.1:{port}");
        let cluster = Cluster::new(CLUSTER, self.ports.iter().map(member))
            .name(self.name())
            .address(member(&self.ports[self.number]))
            .data_dir(&*self.dir);
        match &self.tls {
            Some(dir) => cluster.tls(certificates::of(dir, &self.name())),
            None => cluster,
        }
    }
}

/// Runs until it is drained or its parent exits.
pub(crate) fn run(args: &NodeArgs) -> Result<()> {
    // The nodes share the cores of one machine.
    let cores = std::thread::available_parallelism()?.get();
    let workers = (cores / args.ports.len()).max(1);
    let runtime = Builder::new_multi_thread().worker_threads(workers).enable_all().build()?;
    let mut limits = Limits::default();
    limits.lease_time = args.lease_ms.map_or(limits.lease_time, Duration::from_millis);
    let (lease_time, builder) = (limits.lease_time, Catga::builder().limits(limits));
    let (mut builder, mut routes) = (orders::with_service(builder), orders::routes());
    if args.sagas {
        builder = builder.service(|_| Sagas::default()).service(|_| Renewals);
        routes = routes.route(PATH, post::<RunSteps>());
    }
    if args.backend.slow_handlers {
        builder = builder.service(|_| SlowOrders);
    }
    if args.backend.balanced {
        builder = builder.balanced();
    }
    let telemetry = args.collector.map(|address| {
        let variables = [("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{address}"))];
        catga::telemetry::layer_from(&Environment::from_iter(variables))
    });
    let (layer, _telemetry) = telemetry.transpose()?.unzip();
    // The node starts on this thread, and takes its tracer from there.
    let _starting = layer.map(|layer| crate::log().with(layer).set_default());
    let node = match args.ports.len() {
        #[cfg(feature = "backends")]
        _ if let Some(servers) = args.backend.servers() => {
            let builder =
                catga::OnServers::servers(builder, servers.app("catga")).name(args.name());
            // The benchmarks say which servers do not sync.
            let builder = builder.durability_min(catga::status::Survives::Nothing);
            runtime.block_on(builder.data_dir(&*args.dir).start())
        }
        1 => runtime.block_on(builder.data_dir(&*args.dir).start()),
        _ => runtime.block_on(builder.cluster(args.cluster()).start()),
    };
    let node = node.context("cannot start the node")?;
    let serving = catga::serve(node.clone(), routes);
    runtime.spawn(async {
        let code = match serving.await {
            Ok(()) => 0,
            Err(error) => {
                tracing::error!(%error, "the node does not serve");
                1
            }
        };
        process::exit(code);
    });
    let mut held = None;
    for line in std::io::stdin().lock().lines() {
        match serde_json::from_str(&line?)? {
            ControlRequest::Leader => {
                respond(&node.cluster().status().leader.map(|name| name.to_string()))?
            }
            ControlRequest::Load(load) => {
                respond(&runtime.block_on(in_process::run(&node, load))?)?
            }
            ControlRequest::HoldLease => {
                respond(&held.insert(runtime.block_on(lease::hold(&node, lease_time))?).token())?;
            }
            ControlRequest::TakeLease => {
                respond(&runtime.block_on(lease::acquire(&node, lease_time))?.token())?;
            }
            ControlRequest::Audit { acknowledged, orders } => {
                respond(&runtime.block_on(audit(&node, acknowledged, orders))?)?;
            }
        }
    }
    // The parent has exited.
    process::exit(0);
}

fn respond(what: &impl Serialize) -> Result<()> {
    let mut out = std::io::stdout().lock();
    serde_json::to_writer(&mut out, what)?;
    out.write_all(b"\n")?;
    Ok(out.flush()?)
}

/// Checks all acknowledged orders.
async fn audit(
    node: &Node,
    acknowledged: Vec<(String, u64)>,
    orders: Vec<OrderId>,
) -> Result<Audit> {
    let mut audit = Audit::default();
    for (customer_id, acknowledged) in acknowledged {
        let count = node.ask(CountOrders { customer_id }).level(ReadLevel::Linearizable).await?;
        audit.doubled += (count as u64).saturating_sub(acknowledged);
    }
    for order_id in orders {
        if node.ask(GetOrder { order_id }).level(ReadLevel::Local).await.is_err() {
            audit.lost += 1;
        }
    }
    Ok(audit)
}
