//! What exists outside of the nodes, and survives their crashes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga::bridges::MemoryBroker;
use catga::history::Offset;
use catga_host::Host;
use catga_testkit::VirtualHost;
use parking_lot::Mutex;

use super::coverage::Case;
use super::database::CopiedTables;
use super::exports::ExportNotes;
use super::features::{Feature, Features};
use super::fulfilment::bank::Bank;
use super::history::History;
use super::parcels::Move;
use super::pauses::PausedMoves;
use crate::invariants::Holdings;
use crate::oracle::Oracle;

/// Each personal value contains this text, so no disk may.
pub(crate) const SECRET: &str = "Secretia Confidential";

pub(crate) struct World {
    pub(crate) features: Features,
    pub(crate) host: Arc<VirtualHost>,
    pub(crate) oracle: Arc<Oracle>,
    pub(crate) history: Arc<Mutex<History>>,
    pub(crate) bank: Arc<Bank>,
    pub(crate) broker: MemoryBroker,
    pub(crate) holdings: Arc<Holdings>,
    /// The shortest `limits.lease_time` of the run.
    lease_time: Duration,
    /// The tokens of the changes that were mailed, in their order.
    pub(crate) mails: Mutex<Vec<u64>>,
    /// The same for the subscriber of each node, by the number of its machine.
    pub(crate) caches: Mutex<BTreeMap<usize, Vec<u64>>>,
    /// The tokens of the payments that the new subscriber of the second release has got.
    pub(crate) receipts: Mutex<BTreeSet<u64>>,
    /// The moves of parcels about which a subscriber has told the customer, in their order.
    pub(crate) notices: Mutex<Vec<Move>>,
    /// For each request with a token, the end of the history when it was sent and when it was answered.
    pub(crate) spans: Mutex<BTreeMap<u64, RangeInclusive<Offset>>>,
    /// For each erased person, the end of the history when the first erasure was sent.
    pub(crate) erasures: Mutex<BTreeMap<u64, Offset>>,
    pub(crate) paused: Mutex<PausedMoves>,
    pub(crate) exports: Mutex<ExportNotes>,
    pub(crate) copied_tables: CopiedTables,
    /// Whether the operator has retried a dead letter of a table.
    pub(crate) has_retried_rows: AtomicBool,
    /// Whether a machine that starts now gets the [careless](super::refunds::careless) release.
    pub(crate) is_release_careless: AtomicBool,
    /// Whether the mail server and the databases reject some changes, which then become dead letters.
    is_picky: AtomicBool,
}

impl World {
    pub(crate) fn new(features: Features, host: &Arc<VirtualHost>, oracle: &Arc<Oracle>) -> Self {
        Self {
            features,
            host: Arc::clone(host),
            oracle: Arc::clone(oracle),
            history: Arc::default(),
            bank: Bank::new(host, oracle),
            broker: MemoryBroker::new(),
            holdings: Holdings::new(oracle),
            lease_time: Duration::from_millis(300 << (host.random() % 3)),
            mails: Mutex::default(),
            caches: Mutex::default(),
            receipts: Mutex::default(),
            notices: Mutex::default(),
            spans: Mutex::default(),
            erasures: Mutex::default(),
            paused: Mutex::default(),
            exports: Mutex::default(),
            copied_tables: CopiedTables::default(),
            has_retried_rows: AtomicBool::new(false),
            is_release_careless: AtomicBool::new(false),
            is_picky: AtomicBool::new(host.random().is_multiple_of(2)),
        }
    }

    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.features.has(feature)
    }

    /// The `limits.lease_time` on a machine. Each has another one.
    pub(crate) fn lease_time(&self, machine: usize) -> Duration {
        self.lease_time + self.lease_time * machine as u32 / 4
    }

    pub(crate) fn count(&self, case: Case, count: usize) {
        self.oracle.known.lock().coverage.workload.add(case, count);
    }

    pub(crate) fn rejects(&self, token: u64) -> bool {
        token % 16 == 5 && self.is_picky.load(Ordering::Relaxed)
    }

    /// Ends the faults of the external systems.
    pub(crate) fn mend(&self) {
        self.is_picky.store(false, Ordering::Relaxed);
        self.broker.resume();
    }

    /// Sends the mail about a change. The answer may get lost, and an error quotes personal data.
    pub(crate) async fn mail(&self, token: u64) -> Result<(), String> {
        self.host.sleep(self.bank.draw_time(0..10)).await;
        if self.rejects(token) {
            let name = if self.has(Feature::Erasure) { SECRET } else { "the owner" };
            return Err(format!("{name} has no mailbox"));
        }
        self.mails.lock().push(token);
        if self.bank.one_in(30) { Err("no answer".to_owned()) } else { Ok(()) }
    }
}
