//! An in-memory store and courier with fault injection. On a simulated host, the seed determines the run.

mod checkpoint_table;
mod courier;
mod store;
mod tape;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::Host;
use catga_journal::{Guarantees, Survives};
use catga_vocabulary::NodeName;
use parking_lot::MutexGuard;
use tokio::sync::mpsc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::watched::Watched;
use crate::{Address, Courier, Ends, InstanceId, Pointer, Store, StoreError, TapeProperties};

/// The time of a message in one direction.
const LATENCY: Duration = Duration::from_millis(1);

/// The simulated server of one application. Clones share it.
#[derive(Clone)]
pub struct Server(Arc<Inner>);

/// The probabilities of injected faults, from 0 to 1. All are 0 by default.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Faults {
    /// A write or a request arrives up to `delay_max` late, so that later ones overtake it.
    pub delayed: f64,
    /// The longest delay.
    pub delay_max: Duration,
    /// A write arrives a second time, up to `delay_max` later.
    pub repeated: f64,
    /// A request is lost, or some or all of the last records of a write.
    pub lost: f64,
    /// The answer to a write or a request is lost.
    pub answer_lost: f64,
    /// The server refuses a write.
    pub refused: f64,
    /// A reader loses its connection at a record.
    pub read_broken: f64,
}

impl Faults {
    /// All faults, each often enough to occur in a short run.
    pub const ALL: Self = Self {
        delayed: 0.05,
        delay_max: Duration::from_millis(400),
        repeated: 0.05,
        lost: 0.02,
        answer_lost: 0.03,
        refused: 0.02,
        read_broken: 0.002,
    };
}

/// The numbers of calls of [`Tape::write`](crate::Tape::write) that have reached the server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// The writes that were stored.
    pub stored: u64,
    /// The writes whose place was not the next one.
    pub taken: u64,
}

/// All data of a [`Server`] at one moment, as a dump or a lagging standby has it.
#[derive(Clone)]
pub struct Dump {
    pointer: Option<Pointer>,
    tapes: BTreeMap<u64, Stored>,
    objects: BTreeMap<u64, BTreeMap<String, Bytes>>,
    newest: u64,
}

struct Inner {
    host: Arc<dyn Host>,
    state: Watched<State>,
}

struct State {
    seed: u64,
    draws: u64,
    faults: Faults,
    peer_latency: Duration,
    properties: TapeProperties,
    message_bytes_max: usize,
    rejection: Option<StoreError>,
    pointer: Option<Pointer>,
    tapes: BTreeMap<u64, Stored>,
    /// The checkpoint table of each incarnation.
    objects: BTreeMap<u64, BTreeMap<String, Bytes>>,
    /// True while the objects that are written differ from those that were sent.
    corrupts_pieces: bool,
    /// The incarnation of the tape that was created last.
    newest: u64,
    /// Counts the restarts of the server, which end all reads.
    restarts: u64,
    counts: Counts,
    processes: BTreeMap<Address, mpsc::Sender<courier::Call>>,
    without_store: BTreeSet<NodeName>,
    without_peers: BTreeSet<NodeName>,
    /// The nodes whose readers return nothing, though their writes arrive.
    without_records: BTreeSet<NodeName>,
    /// True if the tapes confirm their ends.
    confirms_ends: bool,
    /// When each process has last renewed its registration; none if processes have no registrations.
    renewed_at: Option<BTreeMap<Address, Duration>>,
}

/// A tape. The records below `first` are cut.
#[derive(Clone)]
struct Stored {
    first: u64,
    records: Vec<Bytes>,
}

impl Stored {
    fn ends(&self) -> Ends {
        Ends { first: self.first, last: self.records.len() as u64 }
    }
}

impl Server {
    /// An empty server that syncs. Its tasks run on `host`, which must not crash with a node.
    pub fn new(host: Arc<dyn Host>, seed: u64) -> Self {
        let state = State {
            seed,
            draws: 0,
            faults: Faults::default(),
            peer_latency: LATENCY,
            properties: TapeProperties {
                guarantees: Guarantees::new("simulated", Survives::PowerLoss),
                record_bytes_max: 64 << 10,
                writes_in_flight_max: 4,
            },
            message_bytes_max: 64 << 10,
            rejection: None,
            pointer: None,
            tapes: BTreeMap::new(),
            objects: BTreeMap::new(),
            corrupts_pieces: false,
            newest: 0,
            restarts: 0,
            counts: Counts::default(),
            processes: BTreeMap::new(),
            without_store: BTreeSet::new(),
            without_peers: BTreeSet::new(),
            without_records: BTreeSet::new(),
            confirms_ends: false,
            renewed_at: None,
        };
        Self(Arc::new(Inner { host, state: Watched::new(state) }))
    }

    /// The store and the courier for a new process of the node `name` on `host`. The address of the
    /// process is gone when the host crashes.
    pub fn connect(
        &self,
        host: &Arc<dyn Host>,
        name: NodeName,
    ) -> (Arc<dyn Store>, Arc<dyn Courier>) {
        let address = Address { name: name.clone(), life: InstanceId(self.state().random()) };
        let courier =
            courier::SimulatedCourier { server: self.clone(), host: Arc::clone(host), address };
        (Arc::new(store::SimulatedStore { server: self.clone(), client: name }), Arc::new(courier))
    }

    /// Changes the properties of all tapes, for nodes that start later. Running nodes pick up only the record size
    /// limit.
    pub fn set_properties(&self, change: impl FnOnce(&mut TapeProperties)) {
        change(&mut self.state().properties);
    }

    /// Sets the size of the largest message between nodes.
    pub fn set_message_bytes_max(&self, bytes: usize) {
        self.state().message_bytes_max = bytes;
    }

    /// Sets the faults to inject from now on.
    pub fn set_faults(&self, faults: Faults) {
        self.state().faults = faults;
    }

    /// Sets how long a message between two nodes travels.
    pub fn set_peer_latency(&self, latency: Duration) {
        self.state().peer_latency = latency;
    }

    /// Rejects all writes with `error`; `None` accepts them again.
    pub fn reject_writes(&self, error: Option<StoreError>) {
        self.state().rejection = error;
    }

    /// Unregisters all processes of `name`, as if they had crashed.
    pub fn disconnect(&self, name: &NodeName) {
        self.state().processes.retain(|address, _| address.name != *name);
    }

    /// Cuts the node `name` off from the store and from its peers.
    pub fn isolate(&self, name: &NodeName) {
        self.isolate_from_store(name);
        self.isolate_from_peers(name);
    }

    /// Cuts the node `name` off from the store.
    pub fn isolate_from_store(&self, name: &NodeName) {
        self.change(|state| _ = state.without_store.insert(name.clone()));
    }

    /// Drops the requests between `name` and the other nodes.
    pub fn isolate_from_peers(&self, name: &NodeName) {
        self.state().without_peers.insert(name.clone());
    }

    /// Holds back the records that `name` reads. Its other calls work.
    pub fn stall_reads(&self, name: &NodeName) {
        self.state().without_records.insert(name.clone());
    }

    /// Ends all isolations and stalls.
    pub fn heal(&self) {
        self.change(|state| {
            state.without_store.clear();
            state.without_peers.clear();
            state.without_records.clear();
        });
    }

    /// Restarts the server without the last `count` records of the newest tape. All reads end.
    pub fn lose_tail(&self, count: usize) {
        self.edit(|records| records.truncate(records.len().saturating_sub(count)));
        self.change(|state| state.restarts += 1);
    }

    /// Changes the records of the newest tape, the first of which has place 1. Readers do not
    /// notice.
    ///
    /// # Panics
    /// If there is no tape.
    pub fn edit<T>(&self, edit: impl FnOnce(&mut Vec<Bytes>) -> T) -> T {
        self.change(|state| edit(&mut state.newest_tape().records))
    }

    /// Removes the records of the newest tape below the place `below`.
    ///
    /// # Panics
    /// If there is no tape.
    pub fn cut(&self, below: u64) {
        self.change(|state| tape::cut(state.newest_tape(), below));
    }

    /// The first and the last place of the newest tape.
    ///
    /// # Panics
    /// If there is no tape.
    pub fn ends(&self) -> Ends {
        self.state().newest_tape().ends()
    }

    /// Removes all tapes, and keeps the pointer.
    pub fn lose_tapes(&self) {
        self.change(|state| state.tapes.clear());
    }

    /// The numbers of writes so far.
    pub fn counts(&self) -> Counts {
        self.state().counts
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        self.0.state.change(change)
    }

    /// Runs `call` at the server for `client`, one round trip away.
    async fn round_trip<T>(
        &self,
        client: &NodeName,
        call: impl FnOnce(&mut State) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        self.0.host.sleep(LATENCY).await;
        let result = self.change(|state| state.check_reach(client).and_then(|()| call(state)));
        self.0.host.sleep(LATENCY).await;
        result
    }

    /// Copies all data.
    pub fn dump(&self) -> Dump {
        let state = self.state();
        Dump {
            pointer: state.pointer.clone(),
            tapes: state.tapes.clone(),
            objects: state.objects.clone(),
            newest: state.newest,
        }
    }

    /// Restarts the server with the data of `dump`. All reads end.
    pub fn restore(&self, dump: Dump) {
        self.change(|state| {
            state.pointer = dump.pointer;
            state.tapes = dump.tapes;
            state.objects = dump.objects;
            state.newest = dump.newest;
            state.restarts += 1;
        });
    }

    /// While `corrupts` is true, the server changes a byte of each piece of a checkpoint that it stores.
    pub fn corrupt_new_pieces(&self, corrupts: bool) {
        self.state().corrupts_pieces = corrupts;
    }

    /// The names of the objects in the checkpoint table of the newest tape.
    pub fn checkpoint_objects(&self) -> Vec<String> {
        let mut state = self.state();
        let newest = state.newest;
        state.table(newest).keys().cloned().collect()
    }

    /// Lets the processes that start from now on [renew registrations](Courier::since_renewal), as those on PostgreSQL
    /// do.
    pub fn keep_registrations(&self) {
        self.state().renewed_at.get_or_insert_default();
    }

    /// Renews the registration of `process` if it reaches the store. False once it no longer serves.
    fn renew(&self, process: &Address) -> bool {
        let now = self.0.host.now();
        let mut state = self.state();
        let reaches_store = state.check_reach(&process.name).is_ok();
        if reaches_store && let Some(renewed_at) = &mut state.renewed_at {
            renewed_at.insert(process.clone(), now);
        }
        state.processes.contains_key(process)
    }

    /// Lets the tapes [confirm their ends](crate::Tape::confirm_end), as those in PostgreSQL do.
    pub fn confirm_ends(&self) {
        self.state().confirms_ends = true;
    }
}

impl State {
    fn random(&mut self) -> u64 {
        self.draws += 1;
        xxh3_64_with_seed(&self.draws.to_le_bytes(), self.seed)
    }

    fn fraction(&mut self) -> f64 {
        (self.random() >> 11) as f64 / (1_u64 << 53) as f64
    }

    fn happens(&mut self, probability: fn(&Faults) -> f64) -> bool {
        self.fraction() < probability(&self.faults)
    }

    /// A random delay, if the fault with that probability happens.
    fn delay(&mut self, probability: fn(&Faults) -> f64) -> Option<Duration> {
        let fraction = self.fraction();
        // Squared, so that short delays, which reorder neighbours, are frequent.
        self.happens(probability).then(|| self.faults.delay_max.mul_f64(fraction * fraction))
    }

    fn check_reach(&self, client: &NodeName) -> Result<(), StoreError> {
        if self.without_store.contains(client) {
            Err(StoreError::Unavailable("cannot reach the simulated server".to_owned()))
        } else {
            Ok(())
        }
    }

    fn tape(&mut self, incarnation: u64) -> Result<&mut Stored, StoreError> {
        let missing = || StoreError::Missing(format!("there is no tape {incarnation:016x}"));
        self.tapes.get_mut(&incarnation).ok_or_else(missing)
    }

    fn newest_tape(&mut self) -> &mut Stored {
        self.tape(self.newest).expect("a node has created a tape")
    }

    fn table(&mut self, incarnation: u64) -> &mut BTreeMap<String, Bytes> {
        self.objects.entry(incarnation).or_default()
    }

    fn connects(&self, one: &NodeName, other: &NodeName) -> bool {
        !self.without_peers.contains(one) && !self.without_peers.contains(other)
    }
}

catga_host::debug_fields!(Server { .. });

catga_host::debug_fields!(Dump { .. });
