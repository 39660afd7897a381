//! The crash states of a node that forgets events. It compresses, compacts and merges its segments, and streams the
//! checkpoints of a projection in several frames. These are then the only trace of the forgotten events. It also
//! saves the indexes of its accounts after each change.

use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga::{DataDir, Limits, Timestamp};
use catga_host::Host;
use catga_journal::observed::Probe;
use catga_testkit::VirtualHost;
use catga_testkit::disk::Recording;

use super::check_states;
use super::probes::Probes;
use crate::invariants::{ListCheck, OpenAccounts};
use crate::oracle::Oracle;
use crate::workload::accounts::{Change, ChangeAccount, Changed};
use crate::workload::database::Database;
use crate::workload::features::Feature;
use crate::workload::lists::Listing;
use crate::workload::program;
use crate::workload::releases::{Release, Sums, SumsOfProjection};
use crate::workload::world::World;
use crate::{Coverage, Invariant, Violation};

/// A recording ends once the node has reached all of these.
const PROBES: [Probe; 7] = [
    Probe::CompressedSegment,
    Probe::DroppedWrite,
    Probe::MergedSegment,
    Probe::WroteStreamedState,
    Probe::ReadStreamedState,
    Probe::ReadSeveralFrames,
    Probe::SavedIndexes,
];

const ACCOUNTS_MAX: u64 = 40;

/// Only one account is open at a time, and has at most this many entries in an index.
const PAGE_LIMIT: u32 = 2;

/// Longer than an ended account is kept.
const PAUSE: Duration = Duration::from_secs(2);

/// The disk operations of a node that forgets events, to be checked against a power cut after each of them.
#[derive(Debug)]
pub struct RetentionRecording {
    recording: Recording,
    /// Each change, with the number of operations when it was acknowledged.
    acknowledged: Vec<(usize, ChangeAccount)>,
    ended_at: Timestamp,
}

impl RetentionRecording {
    /// Records a node that opens and closes accounts.
    ///
    /// # Panics
    /// If the node does not reach one of the formats.
    pub fn record(seed: u64) -> Self {
        let probes = Probes::of_all_views();
        let recorded = probes.observe(|| Self::record_until_reached(seed, &probes));
        assert_eq!(probes.missing(&PROBES), [], "seed {seed} does not reach these");
        recorded
    }

    fn record_until_reached(seed: u64, probes: &Probes) -> Self {
        catga_testkit::run(seed, async |host| {
            host.disk().set_sync_time(Duration::ZERO..=Duration::ZERO);
            let node = start(&host).await.expect("a new disk");
            host.disk().record();
            let mut acknowledged = Vec::new();
            for account in (1..=ACCOUNTS_MAX).take_while(|_| !probes.missing(&PROBES).is_empty()) {
                for change in [Change::Move(5), Change::Move(7), Change::Move(9), Change::Close] {
                    let token = acknowledged.len() as u64;
                    let command = ChangeAccount { account, token, change, person: None };
                    node.send(command.clone()).await.expect("nothing is wrong with the disk");
                    acknowledged.push((host.disk().recorded(), command));
                    // No time passes here, so the indexes take the change only for a query.
                    let [listing, _] = Listing::of_whole_indexes(PAGE_LIMIT);
                    listing.ask(node.clone(), None).await.expect("it lists");
                }
                host.sleep(PAUSE).await;
            }
            node.shutdown().await;
            let recording = host.disk().recording().expect("it records");
            Self { recording, acknowledged, ended_at: host.wall() }
        })
    }

    /// Number of recorded disk operations.
    pub fn operations(&self) -> usize {
        self.recording.len()
    }

    /// As [`CrashRecording::check`](super::CrashRecording::check).
    ///
    /// # Errors
    /// The first violation, with the operation after which it occurs.
    pub fn check(&self, seed: u64, every: usize) -> Result<(usize, Coverage), Violation> {
        let check = async |host: &Arc<VirtualHost>, after| self.check_state(host, after).await;
        check_states(&self.recording, &Probes::of_all_views(), seed, every, check)
    }

    async fn check_state(&self, host: &Arc<VirtualHost>, after: usize) -> Result<(), Violation> {
        let failed = |fault: Fault| Invariant::Liveness.broken(fault.to_string());
        host.set_wall(self.ended_at);
        let node = start(host).await?;
        let sums = node.ask(SumsOfProjection).await.map_err(|it| failed(it.into_fault()))?;
        let promised = self.acknowledged.partition_point(|(recorded, _)| *recorded <= after);
        // The next command may have been under way.
        let Some(count) = (promised..=promised + 1).find(|count| self.sums_of(*count) == sums)
        else {
            return Err(Invariant::Views.broken(format!("{promised} changes give {sums:?}")));
        };
        let reader = node.events().all_tenants().of::<Changed>();
        let events = reader.page(1000).await.map_err(failed)?.events;
        // An account keeps its last event, and an open one keeps all.
        let changes = self.acknowledged.iter().take(count).map(|(_, it)| it.change);
        let closed = changes.clone().filter(|change| *change == Change::Close).count();
        let least = closed + changes.rev().take_while(|change| *change != Change::Close).count();
        if !(least..=count).contains(&events.len()) {
            let what = format!("{count} changes have left {} events", events.len());
            return Err(Invariant::Retention.broken(what));
        }
        let accounts = [self.accounts_after(count)];
        for listing in Listing::of_whole_indexes(PAGE_LIMIT) {
            let answer = listing.ask(node.clone(), None).await.map_err(failed)?;
            ListCheck::new(listing).check(&answer, &accounts)?;
        }
        let mut findings = node.health().findings;
        findings.retain(|it| it.code.starts_with("view-") || it.code.starts_with("journal-"));
        findings.first().map_or(Ok(()), |it| Err(Invariant::Views.broken(it.message.clone())))
    }

    fn accounts_after(&self, count: usize) -> OpenAccounts {
        let mut accounts = OpenAccounts::default();
        for (_, command) in self.acknowledged.iter().take(count) {
            accounts.change(command.account, command.change);
        }
        accounts
    }

    /// The projection after the first `count` changes.
    fn sums_of(&self, count: usize) -> Sums {
        let mut sums = Sums::default();
        for (_, ChangeAccount { account, change, .. }) in self.acknowledged.iter().take(count) {
            sums.add(*account, if let Change::Move(cents) = change { *cents } else { 0 });
        }
        sums
    }
}

async fn start(host: &Arc<VirtualHost>) -> Result<Node, Violation> {
    let features = [
        Feature::Accounts,
        Feature::Ending,
        Feature::Forgetting,
        Feature::Compaction,
        Feature::Indexes,
    ];
    let oracle = Arc::new(Oracle::new(host.trace()));
    let world = Arc::new(World::new(features.into_iter().collect(), host, &oracle));
    let mut limits = Limits::default();
    program::shorten(&mut limits, &world, 0);
    let data = DataDir::new("/data").segment_bytes(64 << 10).checkpoint_bytes(4096);
    let data = data.checkpoint_interval(Duration::ZERO).history_segment_bytes(8192);
    let builder = Catga::builder().name("node1").host(host.clone()).limits(limits);
    let builder = program::add_to(builder, &world, 0, Release::First, &Database::new(&world, host));
    let started = builder.backend(data).start().await;
    started.map_err(|error| Invariant::Liveness.broken(format!("the node does not start: {error}")))
}
