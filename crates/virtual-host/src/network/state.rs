use std::collections::BTreeMap;
use std::fmt;
use std::task::Waker;
use std::time::Duration;

use fastrand::Rng;
use tokio::time::Instant;

use super::attempt::Attempt;
use super::connection::{Connection, Side};
use super::counts::Counts;
use super::machine::{Machine, MachineId};
use super::names::{AddressPool, NameService};
use super::paths::Paths;
use crate::Trace;

/// The state of a [`SimNetwork`](super::SimNetwork), behind its lock.
pub(super) struct NetworkState {
    pub(super) trace: Trace,
    pub(super) counts: Counts,
    pub(super) paths: Paths,
    pub(super) machines: Vec<Machine>,
    pub(super) name_service: NameService,
    pub(super) addresses: AddressPool,
    pub(super) attempts: BTreeMap<u64, Attempt>,
    pub(super) connections: BTreeMap<u64, Connection>,
    /// Ordered by time, and then by the order in which they were scheduled.
    events: BTreeMap<(Instant, u64), NetworkEvent>,
    /// The last id that was assigned.
    last_id: u64,
    /// The waker of the event loop; `armed` is the deadline of its timer.
    event_loop: Option<Waker>,
    armed: Option<Instant>,
    /// Woken after the lock is released, because the woken tasks may lock it.
    pub(super) wakes: Vec<Waker>,
    /// The deliveries since the last line of the trace.
    pub(super) deliveries: Deliveries,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum NetworkEvent {
    /// Delivers the segments of this end that are due.
    Deliver(u64, Side),
    /// Delivers an acknowledgement to this end.
    Ack(u64, Side),
    /// Continues a connection attempt.
    Attempt(u64),
}

/// A summary of deliveries, for one line of the trace.
#[derive(Default)]
pub(super) struct Deliveries {
    chunks: u64,
    bytes: u64,
    /// A hash of their connections and sizes.
    hash: u64,
}

impl NetworkState {
    pub(super) fn new(seed: u64, trace: Trace) -> Self {
        Self {
            trace,
            counts: Counts::default(),
            paths: Paths::new(Rng::with_seed(seed)),
            machines: Vec::new(),
            name_service: NameService::default(),
            addresses: AddressPool::default(),
            attempts: BTreeMap::new(),
            connections: BTreeMap::new(),
            events: BTreeMap::new(),
            last_id: 0,
            event_loop: None,
            armed: None,
            wakes: Vec::new(),
            deliveries: Deliveries::default(),
        }
    }

    pub(super) fn find(&self, name: &str) -> Option<MachineId> {
        self.machines.iter().position(|machine| &*machine.name == name)
    }

    /// Returns a unique id.
    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// True if a segment that is sent now would be delivered.
    pub(super) fn is_open(&self, from: MachineId, to: MachineId) -> bool {
        self.machines[to].is_up && !self.paths.is_cut(from, to)
    }

    pub(super) fn schedule(&mut self, due: Instant, event: NetworkEvent) {
        let number = self.next_id();
        self.events.insert((due, number), event);
        if self.armed.is_none_or(|armed| due < armed) {
            self.wakes.extend(self.event_loop.take());
        }
    }

    pub(super) fn schedule_in(&mut self, delay: Duration, event: NetworkEvent) {
        self.schedule(Instant::now() + delay, event);
    }

    /// Processes all due events, and returns the time of the next. Scheduling an earlier event wakes `event_loop`.
    pub(super) fn run_due(&mut self, event_loop: &Waker) -> Option<Instant> {
        let now = Instant::now();
        // New events are not earlier, so they need not wake the event loop.
        self.armed = Some(now);
        while let Some(next) = self.events.first_entry() {
            if next.key().0 > now {
                break;
            }
            match next.remove() {
                NetworkEvent::Deliver(connection, side) => self.deliver(connection, side, now),
                NetworkEvent::Ack(connection, side) => self.receive_ack(connection, side),
                NetworkEvent::Attempt(attempt) => self.step_attempt(attempt),
            }
        }
        self.trace_deliveries();
        self.event_loop = Some(event_loop.clone());
        self.armed = self.events.keys().next().map(|(due, _)| *due);
        self.armed
    }

    fn trace_deliveries(&mut self) {
        let Deliveries { chunks, bytes, hash } = std::mem::take(&mut self.deliveries);
        if chunks > 0 {
            self.trace.note(format_args!("{chunks} chunks, {bytes} bytes, {hash:016x}"));
        }
    }

    pub(super) fn note(&self, what: fmt::Arguments<'_>) {
        self.trace.note(what);
    }
}

impl Deliveries {
    pub(super) fn add(&mut self, connection: u64, side: Side, bytes: usize) {
        self.chunks += 1;
        self.bytes += bytes as u64;
        for number in [connection, side as u64, bytes as u64] {
            // FNV-1a.
            self.hash = (self.hash ^ number).wrapping_mul(0x0100_0000_01b3);
        }
    }
}

impl Drop for NetworkState {
    fn drop(&mut self) {
        // The event loop ends when it finds no network.
        self.event_loop.take().into_iter().for_each(Waker::wake);
    }
}
