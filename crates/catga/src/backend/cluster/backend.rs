//! Checks the options of a member, and opens its journal.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use catga_engine::ENGINE_VERSION;
use catga_host::{BoxFuture, Files, Host, MachineCheck, MachineNeeds, Open, Severity};
use catga_raft::{FoundingGate, LocalSecret, Member, MemberOptions, journal_of};
use catga_runtime::{Backend, Backups, Parts, StartFault};
use catga_vocabulary::{Fault, FaultCode, NodeName};

use super::member_address::MemberAddress;
use super::peers::ClusterPeers;
use super::{Cluster, peer_listener};
use crate::backend::backup_gate::BackupGate;
use crate::backend::data_dir::{check_engine_version, in_data_dir, log_checks};

/// The minimum ratio of the election timeout to the heartbeat interval.
const HEARTBEATS_PER_ELECTION: u32 = 2;

/// The shortest keepalive timeout, which covers four pings.
const KEEPALIVE_TIMEOUT_MIN: Duration = Duration::from_millis(100);

/// The default keepalive timeout, in election timeouts. It equals the leader's lease.
const ELECTIONS_PER_KEEPALIVE: u32 = 2;

/// After this many election timeouts a follower campaigns anyway: two for the leader's lease, and one of its own.
const ELECTIONS_PER_KEEPALIVE_MAX: u32 = 3;

pub(super) fn invalid_option(option: &'static str, value: &str, why: &str) -> StartFault {
    let why = format!("{why}{}", variable_hint(option));
    StartFault::BadOption { option, value: value.to_owned(), why }
}

fn missing_option(option: &'static str, why: &str) -> StartFault {
    StartFault::Missing { option, why: why.to_owned() }
}

/// Names the environment variable of an option.
fn variable_hint(option: &str) -> &'static str {
    match option {
        "members" => " (CLUSTER_MEMBERS in the environment)",
        "address" => " (CLUSTER_ADDRESS in the environment)",
        "secret" => " (CLUSTER_SECRET in the environment)",
        _ => "",
    }
}

impl Backend for Cluster {
    fn check(&self, faults: &mut Vec<StartFault>) {
        if self.id.trim().is_empty() {
            faults.push(invalid_option(
                "cluster id",
                "\"\"",
                "it must be set, to the same id on all members",
            ));
        }
        if self.members.is_empty() {
            faults.push(missing_option(
                "members",
                "list all members, including this node (CLUSTER_MEMBERS)",
            ));
            return;
        }
        let members = self.members(faults);
        if members.len() == self.members.len()
            && let Some(own) = self.own_address(&members, faults)
        {
            if !members.contains(&own) {
                tracing::warn!(
                    address = %own,
                    "this node is not in the list of members: it joins as a learner"
                );
            }
            let listening = self.listening(&own);
            if self.lacks_authentication() && !listening.is_on_one_machine_with(&members) {
                let why = if listening.address.ip().is_loopback() {
                    "members are on other machines".to_owned()
                } else {
                    format!("other machines reach this node at {}", listening.address)
                };
                faults.push(missing_option(
                    "secret",
                    &format!(
                        "{why}, so any client could join the cluster: set the same secret on all \
                         members (CLUSTER_SECRET), or TLS (CLUSTER_TLS_CA, CLUSTER_TLS_CERT and \
                         CLUSTER_TLS_KEY)"
                    ),
                ));
            }
        }
        if members.len().is_multiple_of(2) && !members.is_empty() {
            tracing::warn!(
                members = members.len(),
                "an even number of members tolerates no more failures than a cluster with one member fewer"
            );
        }
        if let Some(Err(error)) = &self.secret {
            faults.push(invalid_option(
                "secret",
                "shorter than the minimum length",
                &error.to_string(),
            ));
        }
        let election = self.election_timeout;
        let heartbeat = self.heartbeat_interval;
        if heartbeat < Duration::from_millis(1)
            || heartbeat.saturating_mul(HEARTBEATS_PER_ELECTION) > election
        {
            let why = format!("it must be from 1 ms to half the election timeout, {election:?}");
            faults.push(invalid_option("heartbeat_interval", &format!("{heartbeat:?}"), &why));
        }
        let keepalive = self.keepalive_timeout_or_default();
        let max = election.saturating_mul(ELECTIONS_PER_KEEPALIVE_MAX).max(KEEPALIVE_TIMEOUT_MIN);
        if !(KEEPALIVE_TIMEOUT_MIN..=max).contains(&keepalive) {
            let why = format!(
                "it must be from {KEEPALIVE_TIMEOUT_MIN:?} to {max:?}; for more, raise the election timeout"
            );
            faults.push(invalid_option("keepalive_timeout", &format!("{keepalive:?}"), &why));
        }
        check_engine_version(self.engine_version_max.unwrap_or(ENGINE_VERSION), faults);
        self.data.as_ref().unwrap_or(&self.default_data).check(faults);
    }

    fn forbid_founding_beside(&mut self, backups: &Backups) {
        self.guarded_backups = Some(Box::new(backups.clone()));
    }

    fn open(
        self,
        host: Arc<dyn Host>,
        node: NodeName,
    ) -> impl Future<Output = Result<Parts, Fault>> + Send {
        // Boxed, so that this crate compiles it, and not each program again.
        Box::pin(self.open_member(host, node)) as BoxFuture<'static, _>
    }
}

impl Cluster {
    fn keepalive_timeout_or_default(&self) -> Duration {
        let default = self.election_timeout.saturating_mul(ELECTIONS_PER_KEEPALIVE);
        self.keepalive_timeout.unwrap_or(default.max(KEEPALIVE_TIMEOUT_MIN))
    }

    /// Returns the errors that would fail the start of a member whose options are valid.
    pub(crate) async fn check_start(&self, host: &dyn Host) -> Vec<MachineCheck> {
        let mut errors = Vec::new();
        let members = self.members(&mut Vec::new());
        let Some(own) = self.own_address(&members, &mut Vec::new()) else { return errors };
        let listening = self.listening(&own);
        if let Err(why) = listening.check(host, &own).await {
            errors.push(MachineCheck::new("address", Severity::Error, why));
        }
        if self.lacks_authentication()
            && let Err(error) = LocalSecret::of_user().check()
        {
            errors.push(MachineCheck::new("secret", Severity::Error, error.to_string()));
        }
        errors
    }

    /// Opens the journal of a member.
    async fn open_member(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        let mut faults = Vec::new();
        let members = self.members(&mut faults);
        let Some(own) = self.own_address(&members, &mut faults) else {
            return Err(Fault::internal("the options of the cluster were not checked"));
        };
        log_checks(&host, MachineNeeds::from(&self));
        let listening = self.listening(&own);
        let trusts_network = self.trusts_network && self.secret.is_none() && !self.has_tls();
        let is_local =
            !self.has_tls() && !self.trusts_network && listening.is_on_one_machine_with(&members);
        let keepalive_timeout = self.keepalive_timeout_or_default();
        let data = match self.data {
            Some(data) => data,
            None => {
                let dir = Path::new(DATA).join(node.as_str());
                if self.name.is_none() {
                    check_place(&*host.files(), &dir)?;
                }
                self.default_data.at(dir)
            }
        };
        let mut data = data.options(node);
        // Effects in doubt are resolved by asking the next leader.
        data.replica = data.replica.with_doubtful_max(0);
        if let Some(version) = self.engine_version_max {
            data.replica.engine_version_max = version;
        }
        let addresses = members.iter().map(MemberAddress::address);
        let mut options = MemberOptions::new(data, self.id, addresses, own.address());
        let secret = self.secret.transpose();
        options.secret = secret.map_err(|error| Fault::internal(error.to_string()))?;
        if is_local {
            options.local_secret = Some(LocalSecret::of_user());
        }
        #[cfg(feature = "tls")]
        options.tls.clone_from(&self.tls);
        options.upgrade = peer_listener::USES_HTTP_UPGRADE;
        options.election_timeout = self.election_timeout;
        options.is_always_bulk = self.is_always_bulk;
        options.heartbeat_interval = self.heartbeat_interval;
        options.keepalive_timeout = keepalive_timeout;
        options.start_timeout = self.bootstrap_timeout;
        let member = Arc::new(Member::prepare(host.clone(), options).await?);
        // Listens before `member.open`, which waits for peers to connect.
        let listener = listening.open(&*host, &own, &members).await?;
        let listener = peer_listener::open(&host, listener, member.transport());
        let gate = self
            .guarded_backups
            .map(|backups| BackupGate::new(host.clone(), *backups, Some(listener.clone())));
        let gate = gate.as_ref().map(|gate| gate as &dyn FoundingGate);
        let replica = member.open_with_gate(gate).await?;
        let parts = in_data_dir(Parts::new(journal_of(&replica)), member.dir());
        let peers = Arc::new(ClusterPeers { host, member, replica, trusts_network });
        Ok(parts.with_peers(peers).with_listener(listener))
    }
}

/// The directory that contains the data directories of nodes by default.
const DATA: &str = "data";

/// Detects that a node named after its position in the member list has changed position. It would otherwise start a
/// new, empty cluster in a new directory.
///
/// # Errors
/// When `dir` has no node data, and a sibling directory does or cannot be read.
fn check_place(files: &dyn Files, dir: &Path) -> Result<(), Fault> {
    let identity =
        |dir: &Path| if_found(&dir.join("identity"), |path| files.open(path, Open::Read));
    if identity(dir)?.is_some() {
        return Ok(());
    }
    let others = if_found(Path::new(DATA), |path| files.list(path))?.unwrap_or_default();
    let mut others = others.iter().map(|name| Path::new(DATA).join(name));
    let other =
        others.find_map(|sibling| identity(&sibling).map(|file| file.map(|_| sibling)).transpose());
    match other.transpose()? {
        Some(other) => Err(Fault::invalid(format!(
            "this node's position in the member list selects the data directory {}, which has no node data, but \
             {} does; the list may have been reordered: set NODE_ID to the name of this node",
            dir.display(),
            other.display()
        ))),
        None => Ok(()),
    }
}

/// None if `path` is missing, or is that of another user, such as `lost+found`.
fn if_found<T>(path: &Path, read: impl FnOnce(&Path) -> io::Result<T>) -> Result<Option<T>, Fault> {
    use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
    match read(path) {
        Ok(found) => Ok(Some(found)),
        Err(error) if matches!(error.kind(), NotFound | NotADirectory | PermissionDenied) => {
            Ok(None)
        }
        Err(error) => {
            Err(Fault::new(FaultCode::Unreadable, format!("{}: {error}", path.display())))
        }
    }
}

impl From<&Cluster> for MachineNeeds {
    fn from(cluster: &Cluster) -> Self {
        // `Backend::check` reports invalid members.
        let members = cluster.members(&mut Vec::new());
        let peers = members.iter().map(ToString::to_string).collect();
        match &cluster.data {
            Some(data) => Self { peers, ..data.into() },
            None => Self { data_dir: PathBuf::from(DATA), peers },
        }
    }
}
