//! A node of a shipped example, with its default settings.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use harness::connection::Connection;
use harness::{OwnedChild, folder, process_count};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::time::sleep;

const TOKEN: &str = "the-token-of-the-benchmarks";

/// The longest wait for a node, which may fold all orders first.
const PATIENCE: Duration = Duration::from_secs(900);

/// A running node, which is killed when dropped.
pub(crate) struct NodeProcess {
    process: OwnedChild,
    log: PathBuf,
    pub(crate) address: SocketAddr,
}

impl NodeProcess {
    /// Starts a node without peers, with its data and its backups in `dir`.
    pub(crate) async fn single(program: &Path, dir: &Path) -> Result<Self> {
        fs::create_dir_all(dir.join("backups"))?;
        let mut command = Command::new(program);
        command.args(["--nodes", "1"]).env("BACKUP_DIR", dir.join("backups"));
        let [address] = free_addresses()?;
        Self::spawn(command, dir, 1, address)?.ready().await
    }

    /// Starts a node without peers, of another example than the order service.
    pub(crate) async fn without_orders(program: &Path, dir: &Path) -> Result<Self> {
        let mut command = Command::new(program);
        command.args(["--nodes", "1"]);
        let [address] = free_addresses()?;
        let mut node = Self::spawn(command, dir, 1, address)?;
        node.wait_for("/readyz", "200").await?;
        Ok(node)
    }

    /// Starts the member with this number, counted from 1.
    pub(crate) async fn member(
        program: &Path,
        dir: &Path,
        number: usize,
        members: &[SocketAddr],
    ) -> Result<Self> {
        Self::spawn_member(Command::new(program), dir, number, members)?.ready().await
    }

    /// Starts all members of a new cluster, each by a `command` of the program.
    pub(crate) async fn cluster(
        command: impl Fn() -> Command,
        dir: &Path,
        members: &[SocketAddr],
    ) -> Result<Vec<Self>> {
        let spawn = |number| Self::spawn_member(command(), dir, number, members);
        let mut nodes = Vec::new();
        for node in (1..=members.len()).map(spawn).collect::<Result<Vec<_>>>()? {
            nodes.push(node.ready().await?);
        }
        Ok(nodes)
    }

    fn spawn_member(
        mut command: Command,
        dir: &Path,
        number: usize,
        members: &[SocketAddr],
    ) -> Result<Self> {
        let urls: Vec<_> = members.iter().map(|address| format!("http://{address}")).collect();
        command.env("CLUSTER_MEMBERS", urls.join(","));
        Self::spawn(command, dir, number, members[number - 1])
    }

    fn spawn(mut command: Command, dir: &Path, number: usize, address: SocketAddr) -> Result<Self> {
        let name = format!("node{number}");
        let log = dir.join(format!("{name}.log"));
        command.env("DATA_DIR", dir.join(&name)).env("NODE_ID", name);
        command.env("BIND", address.ip().to_string()).env("PORT", address.port().to_string());
        command.env("ADMIN_TOKEN", TOKEN).stdin(Stdio::null()).stdout(Stdio::null());
        let process = command.stderr(File::create(&log)?).spawn()?;
        Ok(Self { process: OwnedChild(process), log, address })
    }

    /// An open port is not enough: a node listens while it still loads its data.
    async fn ready(mut self) -> Result<Self> {
        self.wait_for("/readyz", "200").await?;
        self.wait_for_view().await?;
        Ok(self)
    }

    /// Waits until its view has all acknowledged orders, as each query does.
    pub(crate) async fn wait_for_view(&mut self) -> Result<()> {
        self.wait_for("/orders/customer/nobody", "404").await
    }

    async fn wait_for(&mut self, path: &str, status: &str) -> Result<()> {
        let start = Instant::now();
        while let Err(error) = self.call("GET", path, status).await {
            if let Some(status) = self.process.0.try_wait()? {
                bail!("the node has ended with {status}\n{}", fs::read_to_string(&self.log)?);
            }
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

    /// The id of its process.
    pub(crate) fn id(&self) -> u32 {
        self.process.0.id()
    }

    /// The bytes that it has read from the disk, and not from the page cache.
    pub(crate) fn read_bytes(&self) -> Result<u64> {
        process_count(self.id(), "io", "read_bytes")
    }

    /// Shuts it down, and returns the peak of its resident memory in megabytes.
    pub(crate) async fn stop(mut self) -> Result<f64> {
        let id = self.id();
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

/// Creates a directory on the disk of the results.
pub(crate) fn temporary_dir() -> Result<TempDir> {
    Ok(tempfile::Builder::new().prefix("outside-").tempdir_in(folder()?)?)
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
