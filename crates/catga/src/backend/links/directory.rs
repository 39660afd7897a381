use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use catga_postgres::{Registration, Registry};
use catga_raft::{Address as Endpoint, LinkState, PeerTransport, Peers};
use catga_tape::{Address, StoreError};
use parking_lot::{Mutex, MutexGuard};

/// If an unreachable process renews its registration this many times, its address is probably wrong.
const UNREACHED_RENEWALS: u64 = 2;

/// The other processes of the registry, and the links to them.
#[derive(Debug)]
pub(super) struct PeerDirectory {
    pub(super) registry: Registry,
    pub(super) transport: PeerTransport,
    pub(super) me: Address,
    /// Where peers reach this process.
    pub(super) endpoint: Endpoint,
    /// The processes that are registered or still connected. Never locked across an await.
    processes: Mutex<BTreeMap<Address, Process>>,
    /// The number of the last refresh that has started.
    started: AtomicU64,
    /// The number and result of the last refresh. Locked during a refresh, so that waiting calls share the next one.
    refreshed: tokio::sync::Mutex<(u64, Result<(), StoreError>)>,
}

#[derive(Debug)]
struct Process {
    endpoint: Endpoint,
    /// The number of its renewals at the last refresh.
    renewals: u64,
    /// How many refreshes have found a new renewal since the process was last connected.
    unreached_renewals: u64,
}

impl PeerDirectory {
    pub(super) fn new(
        registry: Registry,
        transport: PeerTransport,
        me: Address,
        endpoint: Endpoint,
    ) -> Self {
        let (processes, started) = Default::default();
        let refreshed = tokio::sync::Mutex::new((0, Ok(())));
        Self { registry, transport, me, endpoint, processes, started, refreshed }
    }

    /// The known processes. Some may have ended.
    pub(super) fn addresses(&self) -> Vec<Address> {
        self.processes().keys().cloned().collect()
    }

    /// Returns where `process` listens; none if it is not registered.
    ///
    /// # Errors
    /// When the process is unknown and the registry cannot be read.
    pub(super) async fn endpoint_of(
        &self,
        process: &Address,
    ) -> Result<Option<Endpoint>, StoreError> {
        let known = || self.processes().get(process).map(|process| process.endpoint.clone());
        if known().is_none() {
            self.refresh().await?;
        }
        Ok(known())
    }

    /// Reloads the registry. The read starts after this call does, and concurrent calls share it.
    pub(super) async fn refresh(&self) -> Result<(), StoreError> {
        let before = self.started.load(Ordering::SeqCst);
        let mut refreshed = self.refreshed.lock().await;
        if refreshed.0 <= before {
            let number = self.started.fetch_add(1, Ordering::SeqCst) + 1;
            *refreshed = (number, self.registry.list().await.map(|listed| self.update(listed)));
        }
        refreshed.1.clone()
    }

    fn update(&self, listed: Vec<Registration>) {
        let mut processes = self.processes();
        let mut former = std::mem::take(&mut *processes);
        for registration in listed.into_iter().filter(|listed| listed.address != self.me) {
            let mut process =
                former.remove(&registration.address).unwrap_or_else(|| self.add(&registration));
            self.check_reached(&mut process, &registration);
            processes.insert(registration.address, process);
        }
        // Keeps connected processes, since all registrations expire while the database is down.
        let (connected, gone): (Vec<_>, Vec<_>) =
            former.into_iter().partition(|(address, process)| self.is_connected(address, process));
        for (address, process) in connected {
            processes.insert(address, Process { unreached_renewals: 0, ..process });
        }
        for (_, Process { endpoint, .. }) in gone {
            if processes.values().all(|process| process.endpoint != endpoint) {
                self.transport.disconnect_from(&[endpoint]);
            }
        }
    }

    /// Connects to a process that is new in the registry.
    fn add(&self, registration: &Registration) -> Process {
        let endpoint = Endpoint::from(&*registration.endpoint);
        let endpoints = std::slice::from_ref(&endpoint);
        if endpoint != self.endpoint {
            // The link may still have the state and the backoff of an earlier process at this address.
            let state = self.transport.link(&endpoint).borrow().clone();
            if !matches!(state, LinkState::Up(_)) {
                self.transport.disconnect_from(endpoints);
            }
            self.transport.connect_to(endpoints);
        }
        Process { endpoint, renewals: registration.renewals, unreached_renewals: 0 }
    }

    /// Counts the renewals of a process that is not connected, and logs a warning when they show that it is running.
    fn check_reached(&self, process: &mut Process, registration: &Registration) {
        let has_renewed = process.renewals != registration.renewals;
        process.renewals = registration.renewals;
        if self.is_connected(&registration.address, process) {
            process.unreached_renewals = 0;
        } else if has_renewed {
            process.unreached_renewals += 1;
            if process.unreached_renewals == UNREACHED_RENEWALS {
                tracing::warn!("{}", unreached(&registration.address, &process.endpoint));
            }
        }
    }

    /// Describes the first process that is running and cannot be reached.
    pub(super) fn warning(&self) -> Option<String> {
        let processes = self.processes();
        let (address, process) = processes
            .iter()
            .find(|(_, process)| process.unreached_renewals >= UNREACHED_RENEWALS)?;
        Some(unreached(address, &process.endpoint))
    }

    fn is_connected(&self, address: &Address, process: &Process) -> bool {
        process.endpoint != self.endpoint
            && matches!(&*self.transport.link(&process.endpoint).borrow(), LinkState::Up(peer) if peer.id == address.life.0)
    }

    fn processes(&self) -> MutexGuard<'_, BTreeMap<Address, Process>> {
        self.processes.lock()
    }
}

fn unreached(process: &Address, endpoint: &Endpoint) -> String {
    let name = &process.name;
    format!(
        "node {name} is running and cannot be reached at {endpoint}, and only nodes that reach the leader take \
         commands: let {name} listen on 0.0.0.0 (BIND, or `listen_for_peers`), and set its CLUSTER_ADDRESS to the \
         address at which the other nodes reach it; else check the firewall and the settings of TLS"
    )
}
