//! Parcels, whose two types of events go to subscribers of both types. Two of these handle several parcels at once.
//! Each move is also weighed by a send, and a depot has few scales.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use catga::prelude::*;
use catga_host::Host;
use fastrand::Rng;
use parking_lot::Mutex;

use super::coverage::Case;
use super::world::World;
use crate::Invariant;
use crate::cluster::Endpoints;

const PARCELS: u64 = 6;

const DEPOTS: usize = 2;

/// How many sends of one depot may run at once.
const SCALES: usize = 2;

/// The moves of one request.
const MOVES: u64 = 6;

const DEADLINE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Move {
    pub(crate) parcel: u64,
    pub(crate) token: u64,
}

impl Move {
    fn depot(self) -> usize {
        self.parcel as usize % DEPOTS
    }
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "parcel.arrived", stream = Parcel, key = parcel)]
pub(crate) struct Arrived {
    parcel: u64,
    pub(crate) moved: Move,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "parcel.departed", stream = Parcel, key = parcel)]
pub(crate) struct Departed {
    parcel: u64,
    pub(crate) moved: Move,
}

/// The work that each move causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Station {
    /// A subscriber that handles one event at a time.
    Route,
    /// A subscriber that handles several parcels at once.
    Scan,
    /// A send with a limit.
    Scale,
}

/// The effect of a station.
#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "parcel.handled", stream = Parcel, key = parcel)]
pub(crate) struct Handled {
    parcel: u64,
    pub(crate) station: Station,
    pub(crate) moved: Move,
}

#[derive(Clone, Default)]
pub(crate) struct Parcel;

#[aggregate(name = "parcel")]
impl Parcel {
    fn arrived(&mut self, _event: &Arrived) {}
    fn departed(&mut self, _event: &Departed) {}
    fn handled(&mut self, _event: &Handled) {}
}

#[derive(Clone, Command, Serialize, Deserialize)]
#[command(name = "parcel.move")]
pub(crate) struct MoveParcels {
    number: u64,
    moves: Vec<Move>,
}

impl MoveParcels {
    pub(crate) fn draw(number: u64, rng: &mut Rng) -> Self {
        let tokens = (number * MOVES..).take(rng.usize(1..=MOVES as usize));
        let moves = tokens.map(|token| Move { parcel: rng.u64(..PARCELS), token });
        Self { number, moves: moves.collect() }
    }

    pub(crate) async fn send(self, nodes: Endpoints<'_>, world: &World) {
        for moves in world.paused.lock().values_mut().flatten() {
            moves.extend(&self.moves);
            world.count(Case::PausedMove, self.moves.len());
        }
        nodes.retry(|node, _| self.clone().attempt(node)).await;
    }

    async fn attempt(self, node: Node) -> Option<()> {
        let key = self.number.to_string();
        node.send(self).key(key).deadline(DEADLINE).await.ok()
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "parcel.weigh")]
struct Weigh {
    moved: Move,
}

/// The service of one process.
pub(super) struct Parcels {
    world: Arc<World>,
    /// Each running handler holds a clone: of the scales of its depot, or of the scanner.
    scales: [Arc<()>; DEPOTS],
    scanner: Arc<()>,
    failed: Mutex<BTreeSet<(&'static str, Move)>>,
}

#[service]
impl Parcels {
    async fn move_all(&self, cmd: MoveParcels, tx: &mut Tx) -> Answer<()> {
        for moved @ Move { parcel, token } in cmd.moves {
            if token % 2 == 0 {
                tx.append(Arrived { parcel, moved });
            } else {
                tx.append(Departed { parcel, moved });
            }
            tx.send(Weigh { moved }).concurrency(&moved.depot().to_string(), SCALES);
        }
        Ok(())
    }

    async fn weigh(&self, Weigh { moved }: Weigh, tx: &mut Tx) -> Answer<()> {
        let scale = Arc::clone(&self.scales[moved.depot()]);
        let running = Arc::strong_count(&scale) - 1;
        self.world.count(Case::SendAtItsLimit, usize::from(running == SCALES));
        if running > SCALES {
            let what = format!("{running} sends of depot {} run at once", moved.depot());
            self.world.oracle.report_violation(Invariant::Resources.broken(what));
        }
        self.work("parcel.weigh", moved).await?;
        Ok(record(Station::Scale, moved, tx)?)
    }

    #[subscriber(name = "route", each = "cluster", from = "start")]
    async fn route_in(&self, event: &Arrived, tx: &mut Tx) -> Result<(), Fault> {
        record(Station::Route, event.moved, tx)
    }

    #[subscriber(name = "route")]
    async fn route_out(&self, event: &Departed, tx: &mut Tx) -> Result<(), Fault> {
        record(Station::Route, event.moved, tx)
    }

    #[subscriber(name = "scan", each = "cluster", from = "start", concurrency = 4)]
    async fn scan_in(&self, event: &Arrived, tx: &mut Tx) -> Result<(), Fault> {
        self.scan(event.moved, tx).await
    }

    #[subscriber(name = "scan")]
    async fn scan_out(&self, event: &Departed, tx: &mut Tx) -> Result<(), Fault> {
        self.scan(event.moved, tx).await
    }

    #[subscriber(name = "notify", each = "cluster", from = "start", concurrency = 4)]
    async fn notify_in(&self, event: &Arrived) -> anyhow::Result<()> {
        self.notify(event.moved).await
    }

    #[subscriber(name = "notify")]
    async fn notify_out(&self, event: &Departed) -> anyhow::Result<()> {
        self.notify(event.moved).await
    }
}

impl Parcels {
    pub(super) fn new(world: &Arc<World>) -> Self {
        let (scales, scanner, failed) = Default::default();
        Self { world: Arc::clone(world), scales, scanner, failed }
    }

    async fn scan(&self, moved: Move, tx: &mut Tx) -> Result<(), Fault> {
        let scanner = Arc::clone(&self.scanner);
        self.world.count(Case::ConcurrentDelivery, usize::from(Arc::strong_count(&scanner) > 2));
        self.work("scan", moved).await?;
        record(Station::Scan, moved, tx)
    }

    async fn notify(&self, moved: Move) -> anyhow::Result<()> {
        self.work("notify", moved).await.context("cannot notify the recipient")?;
        self.world.notices.lock().push(moved);
        Ok(())
    }

    /// Takes some time. For some moves it fails once in each process.
    async fn work(&self, name: &'static str, moved: Move) -> Result<(), Fault> {
        if matches!(self.world.paused.lock().get(name), Some(Some(it)) if it.contains(&moved)) {
            let what = format!("`{name}` begins {moved:?} during its pause");
            self.world.oracle.report_violation(Invariant::Durability.broken(what));
        }
        self.world.host.sleep(self.world.bank.draw_time(0..40)).await;
        if moved.token % 11 == 3 && self.failed.lock().insert((name, moved)) {
            return Err(Fault::internal("the belt has stopped"));
        }
        Ok(())
    }
}

fn record(station: Station, moved: Move, tx: &mut Tx) -> Result<(), Fault> {
    tx.append(Handled { parcel: moved.parcel, station, moved });
    Ok(())
}
