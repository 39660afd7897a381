use std::ops::AddAssign;

use catga::Position;
use catga::read_models::ReadLevel;
use catga_testkit::disk::Counts;
use serde::{Deserialize, Serialize};

use crate::faulty_service::ObservedState;
use crate::invariants::Evaluations;
use crate::nemesis::ProcessEnd;
use crate::workload::features::Feature;
use crate::{ApplicationsCoverage, Invariant, Log, ShardsCoverage, WorkloadCoverage};

/// Counts the faults and requests of a run, to find runs that tested nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Coverage {
    /// Runs.
    pub runs: u64,
    /// Simulated milliseconds.
    pub ticks: u64,
    /// Commands that were acknowledged.
    pub acknowledged: u64,
    /// Commands that were answered on a retry after an unknown outcome.
    pub settled: u64,
    /// Answered commands that were sent again.
    pub repeated: u64,
    /// Reads that were checked.
    pub reads: u64,
    /// Faults with the outcome *not executed*.
    pub not_executed: u64,
    /// Faults with the outcome *unknown*.
    pub unknown: u64,
    /// Commands without an answer, for example because the node crashed.
    pub unanswered: u64,
    /// Commands that were rejected, such as second cancellations.
    pub refused: u64,
    /// Linearizable reads.
    pub linearizable_reads: u64,
    /// Reads with a session token.
    pub session_reads: u64,
    /// Power cuts.
    pub power_cuts: u64,
    /// Process crashes.
    pub kills: u64,
    /// Graceful shutdowns.
    pub stops: u64,
    /// Elections forced under load.
    pub elections: u64,
    /// Full disks.
    pub full_disks: u64,
    /// Failed syncs.
    pub failed_syncs: u64,
    /// Slow disks.
    pub slow_disks: u64,
    /// Starts from a checkpoint.
    pub from_checkpoint: u64,
    /// Starts of a single node on a trimmed log.
    pub from_purged_log: u64,
    /// Writes that a power cut persisted in part.
    pub torn_writes: u64,
    /// Writes that a power cut lost.
    pub lost_writes: u64,
    /// Directory entries that a power cut lost.
    pub lost_names: u64,
    /// Handlers that panicked.
    pub panics: u64,
    /// Handlers that never returned.
    pub endless: u64,
    /// Projections that were quarantined after a panic.
    pub broken_folds: u64,
    /// Deliveries that panicked.
    pub broken_deliveries: u64,
    /// Dead letters.
    pub dead_letters: u64,
    /// Idempotency keys that were used again after they had expired.
    pub keys_used_again: u64,
    /// How often each invariant was evaluated.
    pub evaluated: Evaluations,
    /// Counts that apply only to a cluster.
    pub cluster: ClusterCoverage,
    /// Counts that apply only to the workload.
    #[serde(skip_serializing_if = "WorkloadCoverage::is_empty")]
    pub workload: WorkloadCoverage,
    /// Counts that apply only to calls between applications.
    #[serde(skip_serializing_if = "ApplicationsCoverage::is_empty")]
    pub applications: ApplicationsCoverage,
    /// Counts that apply only to shards.
    #[serde(skip_serializing_if = "ShardsCoverage::is_empty")]
    pub shards: ShardsCoverage,
}

/// Counts that apply only to a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ClusterCoverage {
    /// Commands acknowledged by a follower.
    pub forwarded: u64,
    /// Leaderships, by node and term.
    pub leaders: u64,
    /// Leaders that crashed or stopped.
    pub leader_ends: u64,
    /// Simultaneous power cuts of all nodes.
    pub all_ended: u64,
    /// Paused processes.
    pub pauses: u64,
    /// Isolated nodes.
    pub isolations: u64,
    /// Links cut in one direction.
    pub one_way_cuts: u64,
    /// Reset connections.
    pub resets: u64,
    /// Wall clock jumps.
    pub clock_steps: u64,
    /// Slow links.
    pub late_links: u64,
    /// Nodes that installed a snapshot from a peer.
    pub taken_over: u64,
    /// Flipped bits in the history.
    pub flipped_bits: u64,
    /// Flipped bits in log entries.
    pub rotten_logs: u64,
    /// Flipped bits in a persisted vote.
    pub rotten_votes: u64,
    /// Flipped bits in a checkpoint.
    pub rotten_checkpoints: u64,
    /// Nodes that refused to start on corrupted data and were replaced.
    pub refused_starts: u64,
    /// Failed reads.
    pub failed_reads: u64,
    /// Failed writes.
    pub failed_writes: u64,
    /// Corrupt parts of a history that were repaired from a peer.
    pub mended: u64,
    /// Swizzles: all links are cut one after the other and healed in another order.
    pub swizzles: u64,
    /// Flapping links.
    pub flaps: u64,
    /// Slow, failing or stale name servers.
    pub bad_names: u64,
    /// Machines whose address changed.
    pub moves: u64,
    /// Checks that two healthy nodes serve without the third.
    pub cores: u64,
    /// Members that were removed and joined again with an empty disk.
    pub replaced: u64,
    /// Restarts with a newer build.
    pub upgrades: u64,
    /// Restarts with an older build.
    pub downgrades: u64,
    /// Runs that ended with two engine versions.
    pub mixed: u64,
    /// Clusters that activated a newer engine version.
    pub gone_over: u64,
}

impl Coverage {
    /// Names and counts, for a table.
    pub fn rows(&self) -> Vec<(&'static str, u64)> {
        let one = [
            ("runs", self.runs),
            ("ticks", self.ticks),
            ("acknowledged", self.acknowledged),
            ("answered on retry", self.settled),
            ("repeated", self.repeated),
            ("reads", self.reads),
            ("not executed", self.not_executed),
            ("unknown", self.unknown),
            ("unanswered", self.unanswered),
            ("rejected", self.refused),
            ("linearizable reads", self.linearizable_reads),
            ("session reads", self.session_reads),
            ("power cuts", self.power_cuts),
            ("kills", self.kills),
            ("shutdowns", self.stops),
            ("full disks", self.full_disks),
            ("failed syncs", self.failed_syncs),
            ("slow disks", self.slow_disks),
            ("starts from a checkpoint", self.from_checkpoint),
            ("torn writes", self.torn_writes),
            ("lost writes", self.lost_writes),
            ("lost names", self.lost_names),
            ("handlers that panicked", self.panics),
            ("endless handlers", self.endless),
            ("folds that panicked", self.broken_folds),
            ("deliveries that panicked", self.broken_deliveries),
            ("dead letters", self.dead_letters),
            ("keys used again", self.keys_used_again),
        ];
        if !self.shards.is_empty() {
            let faults = self.applications.faults();
            return one.into_iter().take(2).chain(self.shards.rows()).chain(faults).collect();
        }
        if !self.applications.is_empty() {
            return one.into_iter().take(2).chain(self.applications.rows()).collect();
        }
        let cluster = self.cluster;
        let several = [
            ("forwarded", cluster.forwarded),
            ("elections", self.elections),
            ("leaders", cluster.leaders),
            ("leader crashes", cluster.leader_ends),
            ("crashes of all nodes", cluster.all_ended),
            ("pauses", cluster.pauses),
            ("isolated nodes", cluster.isolations),
            ("one-way cuts", cluster.one_way_cuts),
            ("reset connections", cluster.resets),
            ("clock steps", cluster.clock_steps),
            ("slow links", cluster.late_links),
            ("installed snapshots", cluster.taken_over),
            ("flipped bits", cluster.flipped_bits),
            ("repaired histories", cluster.mended),
            ("corrupted logs", cluster.rotten_logs),
            ("corrupted votes", cluster.rotten_votes),
            ("corrupted checkpoints", cluster.rotten_checkpoints),
            ("refused starts", cluster.refused_starts),
            ("failed reads", cluster.failed_reads),
            ("failed writes", cluster.failed_writes),
            ("swizzled links", cluster.swizzles),
            ("flapping links", cluster.flaps),
            ("bad name servers", cluster.bad_names),
            ("moved machines", cluster.moves),
            ("majority without third", cluster.cores),
            ("replaced members", cluster.replaced),
            ("upgrades", cluster.upgrades),
            ("downgrades", cluster.downgrades),
            ("mixed versions at end", cluster.mixed),
            ("activated new version", cluster.gone_over),
        ];
        let alone = [("starts on trimmed log", self.from_purged_log)];
        let is_cluster = cluster != ClusterCoverage::default();
        let rest = if is_cluster { &several[..] } else { &alone };
        let rows = one.iter().chain(rest).copied();
        if self.workload.is_empty() {
            return rows.collect();
        }
        let has_raft = [Log::Raft, Log::Balanced].iter().any(|log| self.workload.wants_log(*log));
        let is_shared = |name: &&str| {
            WorkloadCoverage::SHARED_ROWS.contains(name)
                && (has_raft || one.iter().any(|(general, _)| general == name))
        };
        rows.filter(|(name, _)| is_shared(name)).chain(self.workload.rows()).collect()
    }

    /// The invariants of the scenario, with their evaluations.
    pub fn invariants(&self) -> impl Iterator<Item = (Invariant, u64)> {
        use Invariant::*;
        self.evaluated.rows().filter(|(invariant, _)| match invariant {
            _ if !self.shards.is_empty() => {
                [ExactlyOnce, Reads, Replies, Sagas, Conflicts, Completion, Deliveries]
                    .contains(invariant)
            }
            _ if !self.applications.is_empty() => {
                [Durability, ExactlyOnce, Replies, Sagas, Completion, Deliveries]
                    .contains(invariant)
            }
            TotalOrder | Members | Liveness | Resources => true,
            Sagas | Timers | Completion => !self.workload.is_empty(),
            Views | Deliveries | Retention | Tenants => self.workload.wants(Feature::Accounts),
            WholeValues => self.workload.wants(Feature::Releases),
            Leases => self.workload.wants(Feature::Leases),
            ExactlyOnce | Replies | Conflicts | Snapshots => {
                self.workload.is_empty() || self.workload.wants(Feature::Accounts)
            }
            Durability | Reads | Isolation => self.workload.is_empty(),
        })
    }

    /// Names the counts that are zero, the invariants that were never evaluated, and the pairs of features that no run
    /// has used.
    pub fn missing(&self) -> Vec<String> {
        let promises = self.invariants().map(|(invariant, count)| (invariant.title(), count));
        let all = self.rows().into_iter().chain(promises);
        let zero = all.filter(|(_, count)| *count == 0).map(|(name, _)| name.to_owned());
        zero.chain(self.workload.missing_pairs()).collect()
    }

    pub(crate) fn read(&mut self, level: ReadLevel, seen: Option<Position>) {
        self.reads += 1;
        self.linearizable_reads += u64::from(level == ReadLevel::Linearizable);
        self.session_reads += u64::from(seen.is_some());
    }

    pub(crate) fn count(&mut self, end: ProcessEnd) {
        match end {
            ProcessEnd::PowerCut => self.power_cuts += 1,
            ProcessEnd::Kill => self.kills += 1,
            ProcessEnd::Stop => self.stops += 1,
        }
    }

    pub(crate) fn add_observed(&mut self, deeds: &ObservedState) {
        self.panics += deeds.panics;
        self.endless += deeds.hangs;
        self.broken_deliveries += deeds.broken_deliveries;
    }

    pub(crate) fn take(&mut self, counts: &Counts) {
        self.torn_writes += counts.torn_writes;
        self.lost_writes += counts.lost_writes;
        self.lost_names += counts.lost_names;
        self.failed_syncs += counts.failed_syncs;
        self.cluster.failed_reads += counts.failed_reads;
        self.cluster.failed_writes += counts.failed_writes;
    }
}

/// Implements `+=` field by field. A field that is missing from the list is a compile error.
macro_rules! add_fields {
    ($counts:ident: $($field:ident),+) => {
        impl AddAssign for $counts {
            fn add_assign(&mut self, other: Self) {
                let Self { $($field),+ } = other;
                $(self.$field += $field;)+
            }
        }
    };
}

add_fields! {
    Coverage: runs, ticks, acknowledged, settled, repeated, reads, not_executed, unknown,
    unanswered, refused, linearizable_reads, session_reads, power_cuts, kills, stops, elections,
    full_disks, failed_syncs, slow_disks, from_checkpoint, from_purged_log, torn_writes,
    lost_writes, lost_names, panics, endless, broken_folds, broken_deliveries, dead_letters,
    keys_used_again, evaluated, cluster, workload, applications, shards
}

add_fields! {
    ClusterCoverage: forwarded, leaders, leader_ends, all_ended, pauses, isolations, one_way_cuts,
    resets, clock_steps, late_links, taken_over, flipped_bits, rotten_logs, rotten_votes,
    rotten_checkpoints, refused_starts, failed_reads, failed_writes, mended, swizzles, flaps,
    bad_names, moves, cores, replaced, upgrades, downgrades, mixed, gone_over
}
