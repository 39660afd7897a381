use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::load::{self, Writer};
use harness::server::{ExternalServer, wait_until};
use harness::{Figures, folder};
use tempfile::TempDir;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};

use super::etcd_api::{self, PutRequest};
use crate::orders::PAYLOAD_BYTES;
use crate::process_cluster::{NODES, free_ports};

/// Three etcd servers with default settings.
pub(super) struct Etcd {
    /// Address of the leader.
    leader: Endpoint,
    /// Number of the next key. All keys are new, like orders.
    next: Arc<AtomicU64>,
    _servers: Vec<ExternalServer>,
    _dir: TempDir,
}

/// Clients share connections, because separate ones would slow the server down.
const CLIENTS_PER_CONNECTION: usize = 8;

impl Etcd {
    pub(super) async fn start(program: &Path) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("etcd-").tempdir_in(folder()?)?;
        let ports = free_ports::<{ 2 * NODES }>();
        let (for_peers, for_clients) = ports.split_at(NODES);
        let member = |(number, port): (usize, &u16)| format!("e{number}=http://127.0.0.1:{port}");
        let members = for_peers.iter().enumerate().map(member).collect::<Vec<_>>().join(",");
        let mut servers = Vec::new();
        for number in 0..NODES {
            let name = format!("e{number}");
            let peers = format!("http://127.0.0.1:{}", for_peers[number]);
            let clients = format!("http://127.0.0.1:{}", for_clients[number]);
            let mut command = Command::new(program);
            command.args(["--name", &name, "--initial-cluster", &members]);
            command.args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers]);
            command.args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients]);
            command.args(["--logger", "zap", "--log-level", "error"]);
            // More than this benchmark writes; the default limit is 2 GB.
            command.args(["--quota-backend-bytes", "8000000000"]);
            command.arg("--data-dir").arg(dir.path().join(&name));
            // Environment variables must not change the settings.
            let settings = std::env::vars_os().map(|(name, _)| name);
            for name in settings.filter(|name| name.to_string_lossy().starts_with("ETCD_")) {
                command.env_remove(name);
            }
            servers.push(ExternalServer::start(&mut command, &dir.path().join(name + ".log"))?);
        }
        let leader =
            wait_until(&servers, "etcd has a leader", async || leader(for_clients).await).await?;
        Ok(Self { leader, next: Arc::default(), _servers: servers, _dir: dir })
    }

    /// Measures writes with this number of clients.
    pub(super) async fn put(&self, clients: usize, time: Duration) -> Result<Figures> {
        let mut writers = Vec::new();
        let mut channel = None;
        for number in 0..clients {
            let shared = match channel.take() {
                Some(channel) if !number.is_multiple_of(CLIENTS_PER_CONNECTION) => channel,
                _ => self.leader.connect().await?,
            };
            channel = Some(shared.clone());
            let next = self.next.clone();
            let value = vec![b'x'; PAYLOAD_BYTES].into();
            writers.push(Put { channel: Grpc::new(shared), next, value });
        }
        load::run(&writers, time).await
    }
}

/// Returns the address of the leader.
async fn leader(ports: &[u16]) -> Result<Endpoint> {
    for port in ports {
        let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}"))?;
        let endpoint = endpoint.tcp_nodelay(true);
        let mut channel = Grpc::new(endpoint.connect().await?);
        let status = etcd_api::status(&mut channel).await?;
        let own = status.header.context("a status without a header")?.member_id;
        ensure!(status.leader != 0, "no leader is known at port {port}");
        if status.leader == own {
            return Ok(endpoint);
        }
    }
    anyhow::bail!("none of the servers leads")
}

#[derive(Clone)]
struct Put {
    channel: Grpc<Channel>,
    next: Arc<AtomicU64>,
    value: prost::bytes::Bytes,
}

impl Writer for Put {
    async fn write(&mut self) -> Result<()> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let key = format!("orders/{number:09}").into();
        etcd_api::put(&mut self.channel, PutRequest { key, value: self.value.clone() }).await?;
        Ok(())
    }
}
