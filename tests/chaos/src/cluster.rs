use parking_lot::Mutex as Lock;
use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use catga_fleet::{Server, ServerError, ServerOptions, Servers, Status, free_port};
use tokio::sync::{Mutex, MutexGuard};

use crate::disk::Disk;
use crate::interconnect::{Interconnect, PORT};
use crate::name_servers::{NameServers, NameService, Zone};
use crate::network::Network;
use crate::nodes::Nodes;
use crate::plan::Plan;
use crate::proxies::Proxies;

/// The nodes with their network and disks.
pub(crate) struct Cluster {
    nodes: Vec<Mutex<Node>>,
    addresses: Vec<SocketAddr>,
    pub(crate) interconnect: Interconnect,
    /// Why the nodes have no separate disks; None if they have.
    pub(crate) no_disks_reason: Option<String>,
    failures: Lock<Vec<String>>,
}

/// A node. Faults lock it while they act on it.
pub(crate) struct Node {
    pub(crate) server: Server,
    pub(crate) disk: Option<Disk>,
    pub(crate) is_full: bool,
    /// The node was replaced and is not a voter yet.
    pub(crate) is_new: bool,
    /// The node runs the former build, and will be upgraded last.
    pub(crate) is_last_former: bool,
    /// Time of its last unexpected exit.
    ended: Option<Instant>,
    /// The command prefix that starts it without faults.
    launcher: Vec<OsString>,
}

/// Number of backups that the nodes retain.
pub(crate) const BACKUPS_KEPT: u64 = 8;

/// Directory of the backups, outside of the simulated disks.
pub(crate) fn backup_dir(run: &Path) -> PathBuf {
    run.join("backups")
}

/// Interval between checks for unexpected exits.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Pause before a restart after an unexpected exit, which may repeat.
const BREAK: Duration = Duration::from_secs(1);

impl Cluster {
    /// Starts the nodes: each with its own network namespace and disk if this process may create
    /// them, otherwise behind proxies and in a directory.
    ///
    /// # Errors
    /// If the nodes do not start.
    pub(crate) async fn start(plan: &Plan) -> Result<Self> {
        let network = match plan.proxies {
            true => Err("proxies were asked for".to_owned()),
            false => Network::create(plan.nodes),
        };
        // Behind proxies the nodes share this machine, so their ports must be free.
        let first = if network.is_ok() { PORT } else { free_port(plan.nodes) };
        let address = |number: usize| {
            let host = network.as_ref().map_or(Ipv4Addr::LOCALHOST, |it| it.host(number));
            let port = first + u16::try_from(number).unwrap_or_default();
            SocketAddr::from((host, port))
        };
        let addresses: Vec<_> = (0..plan.nodes).map(address).collect();
        let interconnect = match network {
            Ok(network) => {
                let names = name_servers(&network, plan);
                Interconnect::Networks(network, names)
            }
            Err(why) => Interconnect::Proxies(Proxies::start(&addresses)?, why),
        };
        let program = plan.former.as_ref().unwrap_or(&plan.program);
        std::fs::create_dir_all(backup_dir(&plan.dir))
            .context("create the directory of the backups")?;
        let all = ServerOptions::cluster_of(plan.nodes, program, &plan.dir);
        let options = all.into_iter().enumerate().map(|(number, options)| {
            let options = options
                .short_log()
                .variable("BACKUP_DIR", backup_dir(&plan.dir).display().to_string())
                .variable("BACKUP_KEEP", BACKUPS_KEPT.to_string());
            interconnect.configure(number, options)
        });
        let started = Nodes::start(options.collect(), first, Disk::create).await;
        let Nodes { processes, disks } = started.context("start the cluster")?;
        let no_disks_reason = disks.as_ref().err().cloned();
        let mut disks = disks.into_iter().flatten();
        let node = |server| Mutex::new(Node::new(server, disks.next()));
        let nodes = processes.into_vec().into_iter().map(node).collect();
        Ok(Self { nodes, addresses, interconnect, no_disks_reason, failures: Lock::default() })
    }

    /// Returns a cluster of mock nodes at `addresses`.
    #[cfg(test)]
    pub(crate) fn of(servers: Vec<Server>, addresses: Vec<SocketAddr>) -> Self {
        let proxies = Proxies::start(&[]).expect("there are none");
        let interconnect = Interconnect::Proxies(proxies, String::new());
        let nodes = servers.into_iter().map(|server| Mutex::new(Node::new(server, None))).collect();
        Self { nodes, addresses, interconnect, no_disks_reason: None, failures: Lock::default() }
    }

    pub(crate) fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Describes the network and the disks.
    pub(crate) fn describe(&self) -> [String; 2] {
        let disks = match &self.no_disks_reason {
            None => "a disk for each node".to_owned(),
            Some(why) => format!("directories in place of disks ({why})"),
        };
        [self.interconnect.describe(), disks]
    }

    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn majority(&self) -> usize {
        self.nodes.len() / 2 + 1
    }

    pub(crate) async fn hold(&self, number: usize) -> MutexGuard<'_, Node> {
        self.nodes[number].lock().await
    }

    /// Locks several nodes, in ascending order to prevent deadlocks.
    pub(crate) async fn hold_all(&self, numbers: &[usize]) -> Vec<MutexGuard<'_, Node>> {
        debug_assert!(numbers.is_sorted());
        let mut held = Vec::new();
        for number in numbers {
            held.push(self.hold(*number).await);
        }
        held
    }

    /// Returns the node that claims leadership in the highest term, and that term.
    pub(crate) async fn leader(&self) -> Option<(usize, u64)> {
        let mut leader = None::<(usize, u64)>;
        for (number, address) in self.addresses.iter().enumerate() {
            if let Some(status) =
                catga_cli::read_status(*address).await.filter(|status| status.is_leader)
            {
                let term = status.term;
                leader = leader.filter(|(_, known)| *known > term).or(Some((number, term)));
            }
        }
        leader
    }

    pub(crate) async fn status(&self, number: usize) -> Option<Status> {
        catga_cli::read_status(self.addresses[number]).await
    }

    pub(crate) fn report_failure(&self, what: String) {
        self.failures.lock().push(what);
    }

    pub(crate) fn failures(&self) -> Vec<String> {
        self.failures.lock().clone()
    }

    /// Records unexpected exits and restarts the nodes.
    ///
    /// # Errors
    /// If the operating system reports an error.
    pub(crate) async fn supervise(&self) -> Result<()> {
        loop {
            for node in &self.nodes {
                // A locked node is under a fault, which may have stopped it.
                let Ok(mut node) = node.try_lock() else { continue };
                self.restart_if_ended(&mut node)?;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Records an unexpected exit and restarts the node, unless its disk is full.
    fn restart_if_ended(&self, node: &mut Node) -> Result<()> {
        match node.server.check_running() {
            Ok(()) => {}
            Err(why) => self.report_exit(node, why)?,
        }
        let is_calm = node.ended.is_none_or(|ended| ended.elapsed() > BREAK);
        if node.server.pid().is_none() && !node.is_full && is_calm {
            node.server.spawn()?;
        }
        Ok(())
    }

    /// Records an unexpected exit or a shutdown that timed out, and kills the process.
    ///
    /// # Errors
    /// If the operating system reports an error.
    pub(crate) fn report_exit(&self, node: &mut Node, why: ServerError) -> Result<()> {
        match &why {
            // A new node need not start on a full disk; it is restarted when there is space. It cannot say so while
            // its log is unwritable.
            ServerError::Exited { output: said, .. }
                if node.is_new
                    && (failed_on_full_disk(said) || (node.is_full && said.is_empty())) => {}
            ServerError::Exited { .. } | ServerError::TimedOut { .. } => {
                self.report_failure(why.to_string())
            }
            _ => return Err(why.into()),
        }
        node.ended = Some(Instant::now());
        node.server.kill()?;
        Ok(())
    }

    /// Ends all faults and starts all nodes.
    ///
    /// # Errors
    /// If the operating system reports an error.
    pub(crate) async fn heal(&self) -> Result<()> {
        self.interconnect.heal()?;
        for node in &self.nodes {
            let mut node = node.lock().await;
            node.free()?;
            node.server.resume()?;
            self.restart_if_ended(&mut node)?;
            if node.server.pid().is_none() {
                // Without the usual pause.
                node.server.spawn()?;
            }
        }
        Ok(())
    }

    /// Returns the network and the nodes, once no more faults are injected.
    pub(crate) fn into_parts(self) -> (Interconnect, Nodes) {
        let mut servers = Vec::new();
        let mut disks = Vec::new();
        for node in self.nodes {
            let Node { server, disk, .. } = node.into_inner();
            servers.push(server);
            disks.extend(disk);
        }
        let disks = self.no_disks_reason.map_or(Ok(disks), Err);
        (self.interconnect, Nodes { processes: Servers::from_vec(servers), disks })
    }
}

impl Node {
    fn new(server: Server, disk: Option<Disk>) -> Self {
        let launcher = server.options().launcher.clone();
        Self {
            server,
            disk,
            is_full: false,
            is_new: false,
            is_last_former: false,
            ended: None,
            launcher,
        }
    }

    /// Restarts the node with the command prefix `words`, such as a program that changes a limit.
    pub(crate) fn restart_by<S: Into<OsString>>(
        &mut self,
        words: impl IntoIterator<Item = S>,
    ) -> Result<()> {
        self.server.kill()?;
        self.server
            .set_launcher(self.launcher.iter().cloned().chain(words.into_iter().map(Into::into)));
        Ok(self.server.spawn()?)
    }

    /// Restarts the node without an additional command prefix.
    pub(crate) fn restart(&mut self) -> Result<()> {
        self.restart_by::<OsString>([])
    }

    /// Fills the disk until `left` bytes are free. Returns false if the node has no separate disk.
    pub(crate) fn fill(&mut self, left: u64) -> Result<bool> {
        let Some(disk) = &self.disk else { return Ok(false) };
        disk.fill(left).map_err(|why| anyhow!(why))?;
        self.is_full = true;
        Ok(true)
    }

    pub(crate) fn free(&mut self) -> Result<()> {
        self.is_full = false;
        self.disk.as_ref().map_or(Ok(()), Disk::free).map_err(|why| anyhow!(why))
    }
}

/// Returns true if the output reports a start that failed on a full disk.
fn failed_on_full_disk(said: &str) -> bool {
    let line = said.lines().find(|line| line.contains("the node cannot start"));
    line.is_some_and(|line| line.contains("storage-full"))
}

/// Starts name servers, or returns why that is impossible. In every other run the first one is
/// always silent.
fn name_servers(network: &Network, plan: &Plan) -> Result<NameServers, String> {
    let hosts = (0..plan.nodes).map(|number| network.host(number)).collect();
    let zone = Zone { hosts, dead: network.dead_address() };
    let usual =
        if plan.seed.is_multiple_of(2) { NameService::FirstSilent } else { NameService::Right };
    NameServers::start(network.clients(), &zone, usual, &plan.dir)
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::ExitStatus;

    use super::*;

    #[test]
    fn only_a_new_node_may_exit_on_a_full_disk() {
        let full = "WARN no room\nerror: the node cannot start: storage-full: no room\n";
        let torn = "error: the node cannot start: unreadable: a frame\n";
        let later = "error: storage-full: no room\n";
        for (is_new, is_full, said, failures) in [
            (true, false, full, 0),
            (false, true, full, 1),
            (true, true, torn, 1),
            (true, true, later, 1),
            (true, true, "", 0),
            (true, false, "", 1),
            (false, true, "", 1),
        ] {
            let cluster = Cluster::of(Vec::new(), Vec::new());
            let mut node =
                Node::new(Server::standalone(ServerOptions::new("none", "none"), 1), None);
            (node.is_new, node.is_full) = (is_new, is_full);
            let (id, status) = ("node1".to_owned(), ExitStatus::from_raw(256));
            let (said, log) = (said.to_owned(), "node1.log".into());
            let why = ServerError::Exited { node: id, status, output: said, log };
            cluster.report_exit(&mut node, why).expect("noted");
            assert_eq!(cluster.failures().len(), failures, "{:?}", cluster.failures());
        }
    }
}
