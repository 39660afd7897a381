//! A node of the shipped order service, with its default settings.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::connection::Connection;
use harness::{OwnedChild, process_count};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::sleep;

const TOKEN: &str = "the-token-of-the-growth-benchmark";

/// The longest wait for a node, which may fold all orders first.
const PATIENCE: Duration = Duration::from_secs(900);

/// A running node, which is killed when dropped.
pub(crate) struct NodeProcess {
    process: OwnedChild,
    pub(crate) address: SocketAddr,
}

impl NodeProcess {
    /// Starts a node without peers, with its data and its backups in `dir`.
    pub(crate) async fn single(program: &Path, dir: &Path) -> Result<Self> {
        let mut command = Command::new(program);
        command.args(["--nodes", "1"]).env("BACKUP_DIR", dir.join("backups"));
        let [address] = free_addresses()?;
        Self::start(command, dir, 1, address).await
    }

    /// Starts the member with this number, counted from 1.
    pub(crate) async fn member(
        program: &Path,
        dir: &Path,
        number: usize,
        members: &[SocketAddr],
    ) -> Result<Self> {
        let urls: Vec<_> = members.iter().map(|address| format!("http://{address}")).collect();
        let mut command = Command::new(program);
        command.env("CLUSTER_MEMBERS", urls.join(","));
        Self::start(command, dir, number, members[number - 1]).await
    }

    async fn start(
        mut command: Command,
        dir: &Path,
        number: usize,
        address: SocketAddr,
    ) -> Result<Self> {
        let name = format!("node{number}");
        command.env("DATA_DIR", dir.join(&name)).env("NODE_ID", name);
        command.env("BIND", address.ip().to_string()).env("PORT", address.port().to_string());
        command.env("ADMIN_TOKEN", TOKEN).env("RUST_LOG", "error");
        let process = command.stdin(Stdio::null()).stdout(Stdio::null()).spawn()?;
        let mut node = Self { process: OwnedChild(process), address };
        node.wait_for("/readyz", "200").await?;
        node.wait_for_view().await?;
        Ok(node)
    }

    /// Waits until its view has all acknowledged orders, as each query does.
    pub(crate) async fn wait_for_view(&mut self) -> Result<()> {
        self.wait_for("/orders/customer/nobody", "404").await
    }

    async fn wait_for(&mut self, path: &str, status: &str) -> Result<()> {
        let start = Instant::now();
        while let Err(error) = self.call("GET", path, status).await {
            ensure!(self.process.0.try_wait()?.is_none(), "the node has ended: {error}");
            ensure!(start.elapsed() < PATIENCE, "no answer to {path}: {error}");
            sleep(start.elapsed() / 50).await;
        }
        Ok(())
    }

    /// Sends a request without a body, as an operator. The status of the answer must begin with `status`.
    pub(crate) async fn call(&self, method: &str, path: &str, status: &str) -> Result<()> {
        let request = format!(
            "{method} {path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {TOKEN}\r\n\r\n"
        );
        let mut connection = Connection::open(self.address).await?;
        let answer = connection.exchange(request.as_bytes()).await?;
        ensure!(answer.status().starts_with(status), "{}", String::from_utf8_lossy(answer.body));
        Ok(())
    }

    /// The bytes that it has read from the disk, and not from the page cache.
    pub(crate) fn read_bytes(&self) -> Result<u64> {
        process_count(self.process.0.id(), "io", "read_bytes")
    }

    /// Shuts it down, and returns the peak of its resident memory in megabytes.
    pub(crate) async fn stop(mut self) -> Result<f64> {
        let id = self.process.0.id();
        let peak = || process_count(id, "status", "VmHWM");
        let mut kib = peak()?;
        kill_process(Pid::from_child(&self.process.0), Signal::TERM)?;
        // A process that has ended has no such line.
        while let Ok(now) = peak() {
            kib = now;
            sleep(Duration::from_millis(1)).await;
        }
        let status = self.process.0.wait()?;
        ensure!(status.success(), "the node has ended with {status}");
        Ok(kib as f64 * 1024.0 / 1e6)
    }
}

pub(crate) fn free_addresses<const N: usize>() -> Result<[SocketAddr; N]> {
    let mut addresses = [SocketAddr::from((Ipv4Addr::LOCALHOST, 0)); N];
    let mut held = Vec::new();
    for address in &mut addresses {
        let listener = TcpListener::bind(*address)?;
        *address = listener.local_addr()?;
        held.push(listener);
    }
    Ok(addresses)
}
