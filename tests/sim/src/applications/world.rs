//! The machines of a run, and all that is known about it outside of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catga_host::Host;
use catga_journal::observed::Observer;
use catga_journal::{Delivered, LogIndex};
use catga_testkit::VirtualHost;
use catga_testkit::network::SimNetwork;
use catga_vocabulary::{NewEvent, NodeName, Offset};
use parking_lot::Mutex;
use serde::Deserialize;

use super::attempts::Attempts;
use super::coverage::{Case, ShardCase};
use super::ledger::{Booking, Entry, Ledger};
use super::machine::{Application, Machine};
use super::wire::Wire;
use crate::{Coverage, Invariant, Violation};

/// The most by which the wall clocks of two applications differ. A job may be an hour ahead.
const SKEW_MAX_MS: u64 = 50 * 60 * 1000;

pub(super) struct World {
    /// Keeps the delayed requests, and draws all choices.
    pub(super) host: Arc<VirtualHost>,
    /// The machine of the clients and the operator.
    pub(super) people: Arc<VirtualHost>,
    pub(super) applications: Vec<Application>,
    /// The applications that have three nodes.
    pub(super) clusters: Vec<Application>,
    pub(super) machines: Vec<Machine>,
    pub(super) network: SimNetwork,
    pub(super) wire: Arc<Wire>,
    pub(super) ledger: Mutex<Ledger>,
    pub(super) attempts: Mutex<Attempts>,
    pub(super) notes: Mutex<Notes>,
    pub(super) coverage: Mutex<Coverage>,
    bookings: AtomicU64,
    violation: Mutex<Option<Violation>>,
}

/// What the clients and the operator have done and learned.
#[derive(Default)]
pub(super) struct Notes {
    pub(super) orders: Vec<u64>,
    /// By id: whether the answer says that it has run; none if it does not say.
    pub(super) deposits: BTreeMap<u64, Option<bool>>,
    /// The orders for which the handler without a `Tx` has begun.
    pub(super) insured: BTreeSet<u64>,
    /// The jobs that no longer jam.
    pub(super) repaired: BTreeSet<(Entry, u64)>,
    /// The expired sends that had not run.
    pub(super) discarded: BTreeSet<(Entry, u64)>,
    /// The orders that `imports lost` has listed.
    pub(super) lost_orders: BTreeSet<u64>,
    /// The number of copied effects that it has reported.
    pub(super) lost_copies: u64,
}

impl World {
    pub(super) fn new(
        host: &Arc<VirtualHost>,
        applications: &[Application],
        clusters: &[Application],
    ) -> Arc<Self> {
        let (network, mut machines) = (SimNetwork::new(host.random(), host.trace()), Vec::new());
        for &application in applications {
            let skew = Duration::from_millis(host.random() % SKEW_MAX_MS);
            for number in 1..=if clusters.contains(&application) { 3 } else { 1 } {
                let machine = Machine::new(application, number, host.random(), &network);
                machine.host.step_wall(skew);
                machines.push(machine);
            }
        }
        Arc::new(Self {
            host: host.clone(),
            people: VirtualHost::new(host.random()),
            applications: applications.to_vec(),
            clusters: clusters.to_vec(),
            machines,
            network,
            wire: Wire::new(host),
            ledger: Mutex::default(),
            attempts: Mutex::default(),
            notes: Mutex::default(),
            coverage: Mutex::default(),
            bookings: AtomicU64::new(0),
            violation: Mutex::default(),
        })
    }

    /// The applications that have an export.
    pub(super) fn callees(&self) -> Vec<Application> {
        let is_callee = |it: &Application| {
            matches!(it, Application::Shard(_)) || Application::CALLEES.contains(it)
        };
        self.applications.iter().copied().filter(is_callee).collect()
    }

    pub(super) fn all(&self, application: Application) -> impl Iterator<Item = &Machine> {
        self.machines.iter().filter(move |it| it.application == application)
    }

    pub(super) fn any(&self, application: Application) -> &Machine {
        self.pick(&self.all(application).collect::<Vec<_>>())
    }

    pub(super) fn draw(&self, range: Range<u64>) -> u64 {
        range.start + self.host.random() % (range.end - range.start)
    }

    pub(super) fn draw_time(&self, range_ms: Range<u64>) -> Duration {
        Duration::from_millis(self.draw(range_ms))
    }

    pub(super) fn one_in(&self, number: u64) -> bool {
        self.draw(0..number) == 0
    }

    pub(super) fn pick<T: Copy>(&self, all: &[T]) -> T {
        all[self.draw(0..all.len() as u64) as usize]
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.host.now().as_millis() as u64
    }

    /// Lets all machines run, and returns the first violation.
    pub(super) async fn pass(&self, time: Duration) -> Result<(), Violation> {
        self.host.sleep(time).await;
        self.verdict()
    }

    /// Lets `time` pass on all clocks while no process runs, so that a day costs as little as a second.
    pub(super) async fn suspend(&self, time: Duration) {
        let hosts = || self.machines.iter().map(|it| &it.host).chain([&self.people]);
        hosts().for_each(|host| host.pause());
        self.host.sleep(time).await;
        hosts().for_each(|host| host.resume());
    }

    pub(super) fn booking(&self, entry: Entry, id: u64) -> Booking {
        let number = self.bookings.fetch_add(1, Ordering::Relaxed);
        Booking { number, entry, id, at_ms: self.now_ms() }
    }

    pub(super) fn count(&self, case: Case, times: usize) {
        self.coverage.lock().applications.add(case, times as u64);
    }

    pub(super) fn count_of_shards(&self, case: ShardCase, times: usize) {
        self.coverage.lock().shards.add(case, times as u64);
    }

    pub(super) fn evaluate(&self, invariant: Invariant) {
        self.coverage.lock().evaluated.count(invariant);
    }

    pub(super) fn report(&self, violation: Violation) {
        self.host.trace().note(&violation);
        self.violation.lock().get_or_insert(violation);
    }

    pub(super) fn verdict(&self) -> Result<(), Violation> {
        self.violation.lock().clone().map_or(Ok(()), Err)
    }
}

/// The booking of an event, if it has one.
pub(super) fn booking_of(name: &str, payload: &[u8]) -> Option<Booking> {
    #[derive(Deserialize)]
    struct Booked {
        booking: Booking,
    }
    let decode = || rmp_serde::from_slice::<Booked>(payload).expect("the event has a booking");
    name.ends_with(".booked").then(|| decode().booking)
}

impl Observer for World {
    fn applied(&self, _node: &NodeName, _entry: &Delivered, _is_own: bool) {}

    fn counted(&self, offset: Offset, events: &[NewEvent]) {
        for booking in events.iter().filter_map(|it| booking_of(&it.name, &it.payload)) {
            self.host.trace().note(format_args!("{booking:?} at {offset}"));
            self.evaluate(Invariant::ExactlyOnce);
            if let Err(violation) = self.ledger.lock().add(offset, booking, self.now_ms()) {
                self.report(violation);
            }
        }
    }

    fn checkpoint(&self, _node: &NodeName, _index: LogIndex, _engine: &Bytes) {}
}
