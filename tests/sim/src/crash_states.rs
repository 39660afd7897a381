mod probes;
mod retention;

use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;

use catga::read_models::ReadLevel;
use catga_journal::observed::Probe;
use catga_testkit::VirtualHost;
use catga_testkit::disk::{CrashState, CrashStates, Recording};
use fastrand::Rng;
use order_cluster::messages::CreateOrder;
use order_cluster::order::Order;

use self::probes::Probes;
pub use self::retention::RetentionRecording;
use crate::faulty_service::Observations;
use crate::tuning::Tuning;
use crate::{Coverage, Invariant, Violation, order_service, single_node};

const CUSTOMER: &str = "c";

/// 60 orders then give five tables of the indexes, of which four are merged.
const ORDERS_PER_SAVE: usize = 12;

/// The disk operations of a run, to be checked against a power cut after each of them.
///
/// The method is that of ALICE (Pillai et al., OSDI 2014) and CrashMonkey (Mohan et al., OSDI
/// 2018): record all disk operations, build every state that a crash after each of them could
/// leave, and check that acknowledged orders are still there.
#[derive(Debug)]
pub struct CrashRecording {
    tuning: Tuning,
    recording: Recording,
    /// Each order, with the number of operations when it was acknowledged.
    acknowledged: Vec<(usize, Order)>,
    zero_writes: usize,
}

/// Records a node that accepts `orders` orders, four at a time, and shuts down.
///
/// # Panics
/// If the node never saves its indexes.
pub fn record(seed: u64, orders: usize) -> CrashRecording {
    let probes = Probes::of_indexes();
    let recorded = probes.observe(|| record_orders(seed, orders));
    assert_eq!(probes.missing(&[Probe::SavedIndexes]), [], "seed {seed} does not reach these");
    recorded
}

fn record_orders(seed: u64, orders: usize) -> CrashRecording {
    catga_testkit::run(seed, async |host| {
        let tuning = Tuning::draw(&mut Rng::with_seed(seed));
        host.disk().set_sync_time(std::time::Duration::ZERO..=std::time::Duration::ZERO);
        host.disk().record();
        host.trace().keep_lines();
        let (node, _handle) =
            single_node::start(host.clone(), &tuning, &Arc::default()).await.expect("a new disk");
        let mut acknowledged = Vec::new();
        for first in (0..orders).step_by(4) {
            let four = (first..orders.min(first + 4)).map(|number| node.send(order(number)));
            for answer in futures_util::future::join_all(four).await {
                let recorded = host.disk().recorded();
                acknowledged.push((recorded, answer.expect("nothing is wrong with the disk")));
            }
            // No time passes here, so the indexes take new orders only for a query.
            if first % ORDERS_PER_SAVE == 0 {
                order_service::lists(&node, CUSTOMER, ReadLevel::Local).await.expect("it lists");
            }
        }
        node.shutdown().await;
        let recording = host.disk().recording().expect("it records");
        let lines = host.trace().lines();
        let zero_writes = lines.iter().filter(|line| writes_zeros(line) == Some(true)).count();
        CrashRecording { tuning, recording, acknowledged, zero_writes }
    })
}

/// Calls `check` with a machine on one state of `every`, and with the number of operations before that state.
///
/// # Panics
/// If no node continues saved indexes.
fn check_states(
    recording: &Recording,
    probes: &Arc<Probes>,
    seed: u64,
    every: usize,
    check: impl AsyncFn(&Arc<VirtualHost>, usize) -> Result<(), Violation>,
) -> Result<(usize, Coverage), Violation> {
    let mut states = CrashStates::new(recording.clone(), seed).random(2);
    let mut checked = 0;
    for CrashState { after, lost, disk, .. } in states.by_ref().step_by(every) {
        let check_state = async |_| {
            let host = VirtualHost::with_disk(seed, disk);
            let verdict = check(&host, after).await;
            host.crash().await;
            verdict
        };
        probes
            .observe(|| catga_testkit::run(seed, check_state))
            .map_err(|violation| violation.after(format!("operation {after}, {lost:?} lost")))?;
        checked += 1;
    }
    assert_eq!(probes.missing(&[Probe::ResumedIndexes]), [], "seed {seed} does not reach these");
    let mut coverage = Coverage::default();
    coverage.take(&states.counts());
    Ok((checked, coverage))
}

/// The trace has a write as `write #FILE AT+LENGTH HASH`.
fn writes_zeros(line: &str) -> Option<bool> {
    let (length, hash) = line.split_once("write #")?.1.split_once('+')?.1.split_once(' ')?;
    let (length, mut zeros) = (length.parse().ok()?, DefaultHasher::new());
    zeros.write(&vec![0; length]);
    Some(length > 64 && hash == format!("{:016x}", zeros.finish()))
}

fn order(number: usize) -> CreateOrder {
    CreateOrder { product_id: format!("p{number}"), quantity: 1, customer_id: CUSTOMER.to_owned() }
}

impl CrashRecording {
    /// Number of recorded disk operations.
    pub fn operations(&self) -> usize {
        self.recording.len()
    }

    /// How often the node wrote zeros ahead of its log.
    pub fn zero_writes(&self) -> usize {
        self.zero_writes
    }

    /// Starts a node on the states that a power cut could leave: two random ones after each operation, and two fixed
    /// ones. It takes one state of `every`, and returns how many it has taken.
    ///
    /// # Errors
    /// The first violation, with the operation after which it occurs.
    pub fn check(&self, seed: u64, every: usize) -> Result<(usize, Coverage), Violation> {
        let check = async |host: &Arc<VirtualHost>, after| {
            self.found(host).await?.iter().try_for_each(|found| self.compare(after, found))
        };
        check_states(&self.recording, &Probes::of_indexes(), seed, every, check)
    }

    /// Returns the orders in the index, and those in the projection.
    async fn found(&self, host: &Arc<VirtualHost>) -> Result<[Vec<Order>; 2], Violation> {
        let started =
            single_node::start(host.clone(), &self.tuning, &Arc::<Observations>::default()).await;
        let (node, _) = started.map_err(|error| {
            Invariant::Liveness.broken(format!("the node does not start: {error}"))
        })?;
        let lists = order_service::lists(&node, CUSTOMER, ReadLevel::Local).await;
        lists.map_err(|fault| Invariant::Liveness.broken(fault.to_string()))
    }

    fn compare(&self, after: usize, found: &[Order]) -> Result<(), Violation> {
        for (promised, order) in &self.acknowledged {
            let there = found.iter().filter(|found| found.product_id == order.product_id);
            match there.collect::<Vec<_>>()[..] {
                [] if *promised > after => {}
                [] => return Err(Invariant::Durability.broken(format!("{order:?} is lost"))),
                [one] if one == order => {}
                [one] => return Err(Invariant::Durability.broken(format!("{order:?} and {one:?}"))),
                _ => return Err(Invariant::ExactlyOnce.broken(format!("{order:?} is there twice"))),
            }
        }
        Ok(())
    }
}
