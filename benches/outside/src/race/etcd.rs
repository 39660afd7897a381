//! Puts by gRPC from h2load, at three servers of etcd with their default settings.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::Result;
use catga_servers::Program;
use harness::Figures;
use harness::server::ExternalServer;

use super::Case;
use super::load_tool::{latencies, output};
use super::meter::{Answers, Meter};
use super::metrics::Metrics;
use crate::process::{free_addresses, temporary_dir};

const UNSUPPORTED_ARCH: &str = "ETCD_UNSUPPORTED_ARCH";

const SERVER: Program = Program {
    name: "etcd",
    programs: &["etcd"],
    variable: "ETCD_BIN",
    directories: &[],
    debian: "etcd-server",
    conda: "",
};

const H2LOAD: Program = Program {
    name: "h2load",
    programs: &["h2load"],
    variable: "H2LOAD_BIN",
    directories: &[],
    debian: "nghttp2-client",
    conda: "",
};

/// Clients share connections, because separate ones would slow the server down.
const CLIENTS_PER_CONNECTION: usize = 8;

/// The sizes of an idempotency key and of the JSON of an order.
const KEY_BYTES: u8 = 36;
const VALUE_BYTES: u8 = 70;

/// The installed programs.
pub(super) struct Etcd {
    server: PathBuf,
    h2load: PathBuf,
}

impl Etcd {
    pub(super) fn install() -> Result<Self> {
        let server = SERVER.install_if_missing()?.join("etcd");
        Ok(Self { server, h2load: H2LOAD.install_if_missing()?.join("h2load") })
    }

    pub(super) async fn round(&self, case: Case) -> Result<Figures> {
        let (dir, addresses) = (temporary_dir()?, free_addresses::<6>()?);
        let (members, peers) = addresses.split_at(3);
        let servers = self.start(dir.path(), members, peers)?;
        let metrics =
            Metrics { members, is_leader: "etcd_server_is_leader", applied: "etcd_mvcc_put_total" };
        let target = metrics.target(case, &servers).await?;

        let meter = Meter::start(servers.iter().map(ExternalServer::id).collect())?;
        let (put, log) = (dir.path().join("put"), dir.path().join("calls"));
        fs::write(&put, put_request())?;
        let mut h2load = Command::new(&self.h2load);
        h2load.arg(format!("--clients={}", case.clients.div_ceil(CLIENTS_PER_CONNECTION)));
        h2load
            .arg(format!("--max-concurrent-streams={}", case.clients.min(CLIENTS_PER_CONNECTION)));
        h2load.arg(format!("--duration={}", case.seconds));
        h2load.args(["--header=content-type: application/grpc", "--header=te: trailers"]);
        h2load.arg("--data").arg(&put).arg("--log-file").arg(&log);
        output(h2load.arg(format!("http://{}/etcdserverpb.KV/Put", members[target])))?;
        let latency = latencies(&log)?;
        // h2load does not read the status of gRPC, so a call counts only if the server has stored its value.
        let acknowledged = latency.len().min(metrics.applied()?[target]);
        let (failed, seconds) = (latency.len() - acknowledged, case.time().as_secs_f64());
        metrics.wait_for(acknowledged).await?;
        meter.finish(&Answers { acknowledged, failed, seconds, latency })
    }

    fn start(
        &self,
        dir: &Path,
        members: &[SocketAddr],
        peers: &[SocketAddr],
    ) -> Result<Vec<ExternalServer>> {
        let named = peers.iter().enumerate().map(|(number, it)| format!("e{number}=http://{it}"));
        let cluster = named.collect::<Vec<_>>().join(",");
        let start = |number: usize| {
            let name = format!("e{number}");
            let [own, peer] = [members, peers].map(|all| format!("http://{}", all[number]));
            let mut etcd = Command::new(&self.server);
            etcd.args(["--name", &name, "--initial-cluster", &cluster]);
            etcd.args(["--listen-client-urls", &own, "--advertise-client-urls", &own]);
            etcd.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
            // It reads each setting from a variable too.
            etcd.arg("--data-dir").arg(dir.join(&name)).env_clear();
            // Without this one, etcd 3.4 refuses to start on Arm.
            etcd.envs(env::var_os(UNSUPPORTED_ARCH).map(|arch| (UNSUPPORTED_ARCH, arch)));
            ExternalServer::start(&mut etcd, &dir.join(name + ".log"))
        };
        (0..members.len()).map(start).collect()
    }
}

/// A `PutRequest` in a frame of gRPC. Its fields are the key and the value.
fn put_request() -> Vec<u8> {
    let field =
        |number: u8, bytes: u8| [vec![number << 3 | 2, bytes], vec![b'x'; bytes.into()]].concat();
    let message = [field(1, KEY_BYTES), field(2, VALUE_BYTES)].concat();
    [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat()
}
