use std::collections::BTreeMap;
use std::ops::AddAssign;

use catga_journal::observed::Probe;
use serde::{Deserialize, Serialize};

use super::features::{Feature, Features};
use crate::Log;

/// Declares the cases, each with its title and the feature that it shows to have been used.
macro_rules! cases {
    ($($case:ident: $title:literal, $feature:expr;)*) => {
        /// Something that must happen in a campaign of the workload.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Case { $(#[doc = $title] $case),* }

        const CASES: &[(&str, Option<Feature>)] = {
            use Feature::*;
            &[$(($title, $feature)),*]
        };
    };
}

cases! {
    ChangedAccount: "changes of accounts", Some(Accounts);
    Overdraft: "rejected overdrafts", Some(Accounts);
    RepeatedKey: "repeated keys", Some(Accounts);
    GuardedName: "names decided under a tag", Some(Guards);
    ViewedName: "names decided by a whole view", Some(Guards);
    ListedName: "names decided by a list", Some(Guards);
    ClaimedName: "names claimed or released", Some(Guards);
    Mail: "mails", Some(Subscribers);
    RepeatedMail: "repeated mails", Some(Subscribers);
    DeadLetter: "retried dead letters", Some(Subscribers);
    EqualTable: "compared tables", Some(Tables);
    LostRows: "lost transactions", Some(Tables);
    TableLetter: "dead letters of tables", Some(Tables);
    FiredAlarm: "fired alarms", Some(Sends);
    ReplacedSend: "replaced sends", Some(Sends);
    Downtime: "downtimes with a timer", Some(Sends);
    ScheduledSend: "scheduled sends", Some(Schedules);
    StandingOrder: "standing orders", Some(Sagas);
    CompensatedOrder: "compensated orders", Some(Sagas);
    CancelledSaga: "cancelled sagas", Some(Sagas);
    CompensatedChild: "compensated children", Some(Sagas);
    RepeatedCharge: "repeated charges", Some(Sagas);
    LateCharge: "late charges", Some(Sagas);
    WokenSaga: "woken sagas", Some(Sagas);
    RedeemedTicket: "sagas begun by sends", Some(Sagas);
    FailedLargeSend: "failures of large sends", Some(Sagas);
    EndedStream: "ended streams", Some(Ending);
    BegunAgain: "streams begun again", Some(Ending);
    ForgottenEvent: "forgotten events", Some(Forgetting);
    IncompleteView: "incomplete views", Some(Forgetting);
    CompactedSegment: "compacted segments", Some(Compaction);
    DroppedWrite: "dropped overwritten writes", Some(Compaction);
    MergedSegment: "merged segments", Some(Compaction);
    CompressedSegment: "compressed segments", Some(Accounts);
    WroteStreamedState: "streamed checkpoints", Some(Accounts);
    ReadStreamedState: "reads of streamed states", Some(Accounts);
    ReadSeveralFrames: "reads of several frames", Some(Accounts);
    FetchedView: "fetched views", Some(Forgetting);
    FetchedTable: "fetched tables", Some(Tables);
    LoadedSnapshot: "decisions on a snapshot", Some(Snapshots);
    ErasedValue: "erased values", Some(Erasure);
    RestoredBackup: "restored backups", Some(Backups);
    RestoredView: "restored views", Some(Backups);
    RestoredTable: "restored tables", Some(Backups);
    RestoredFromBucket: "restores from a bucket", Some(Backups);
    ErasedByBucket: "erasures from a bucket", Some(Backups);
    BucketOutage: "requests in an outage", Some(Backups);
    LostBucketAnswer: "lost answers of a bucket", Some(Backups);
    LateBucketWrite: "late writes to a bucket", Some(Backups);
    TakenMessage: "messages of inboxes", Some(Bridges);
    PublishedEvent: "events of outboxes", Some(Bridges);
    Upgrade: "upgrades", Some(Releases);
    Downgrade: "downgrades", Some(Releases);
    UpcastEvent: "upcast events", Some(Releases);
    PausedSaga: "paused sagas", Some(Releases);
    HandOver: "deliveries to a renamed subscriber", Some(Releases);
    Receipt: "events of new subscribers", Some(Releases);
    PartialRefund: "events with a new field", Some(Releases);
    RetiredField: "events with a retired field", Some(Releases);
    RefusedRelease: "refused releases", Some(Releases);
    PagedEvent: "events read in pages", Some(History);
    LiveEvent: "events read live", Some(History);
    FormerState: "former states", Some(History);
    GrantedLease: "granted leases", Some(Leases);
    RestoredLease: "leases after a restore", Some(Leases);
    FencedPage: "effects under a lease", Some(Leases);
    LostLease: "lost leases", Some(Leases);
    RefusedLease: "leases tried in vain", Some(Leases);
    DroppedWait: "dropped waits for leases", Some(Leases);
    PausedHolder: "paused holders", Some(Leases);
    StalePage: "refused tokens", Some(Leases);
    StartedSingleton: "starts of singletons", Some(Singletons);
    DirectAppend: "direct appends", Some(Appends);
    WrongVersion: "wrong expected versions", Some(Appends);
    ValidPass: "valid passes", Some(Passes);
    RevokedPass: "revoked passes", Some(Passes);
    PausedMove: "moves during a pause", Some(Concurrency);
    ConcurrentDelivery: "concurrent deliveries", Some(Concurrency);
    SendAtItsLimit: "sends at their limit", Some(Concurrency);
    ListedAccount: "listed accounts", Some(Indexes);
    ContinuedList: "pages after a cursor", Some(Indexes);
    ListDuringFaults: "lists during the faults", Some(Indexes);
    SavedIndexes: "saved indexes", Some(Indexes);
    ResumedIndexes: "resumed indexes", Some(Indexes);
    DamagedIndexes: "flipped bits in indexes", Some(Indexes);
    RetriedDelivery: "deliveries by a policy", Some(Retries);
    RetriedSend: "sends done in a retry", Some(Retries);
    TimedOutSend: "sends after a timeout", Some(Retries);
    UrgentSend: "urgent sends", Some(Retries);
    PolicyOfOtherRelease: "other releases' policies", Some(Retries);
    SendBesideNewSubscriber: "sends on a former release", Some(Retries);
    ReactionToDelivery: "reactions to deliveries", Some(Retries);
    ReactionToRejection: "reactions to rejections", Some(Retries);
    ReactionToDeadSend: "reactions to dead sends", Some(Retries);
    ReactionToExpiry: "reactions to expiries", Some(Retries);
    RetriedLastFailure: "retried last failures", Some(Retries);
    FailedReaction: "failed reactions", Some(Retries);
    FailedSendOfReaction: "failed apologies", Some(Retries);
    FailedDeliveryOfReaction: "unannounced reactions", Some(Retries);
    ChangedSchedule: "changed schedules", Some(Retries);
    FollowUp: "follow-ups", Some(Retries);
    RejectedDeadLetter: "rejected dead letters", Some(Retries);
    StateDuringFaults: "states during the faults", Some(Retries);
    DoneStatus: "statuses: done", Some(Retries);
    RejectedStatus: "statuses: rejected", Some(Retries);
    DeadStatus: "statuses: dead", Some(Retries);
    ExpiredStatus: "statuses: expired", Some(Retries);
    CancelledStatus: "statuses: cancelled", Some(Retries);
    LateCancellation: "late cancellations", Some(Retries);
    VanishedStatus: "vanished statuses", Some(Retries);
    KeptRecord: "records of statuses", Some(Retries);
    FileFault: "faults of files", None;
    OutlivedFileFault: "outlived faults of files", None;
    LostTail: "lost tails", None;
    CutLog: "trimmed logs on a server", None;
}

impl From<Probe> for Case {
    fn from(probe: Probe) -> Self {
        match probe {
            Probe::CompressedSegment => Self::CompressedSegment,
            Probe::DroppedWrite => Self::DroppedWrite,
            Probe::MergedSegment => Self::MergedSegment,
            Probe::WroteStreamedState => Self::WroteStreamedState,
            Probe::ReadStreamedState => Self::ReadStreamedState,
            Probe::ReadSeveralFrames => Self::ReadSeveralFrames,
            Probe::RestoredView => Self::RestoredView,
            Probe::FetchedView => Self::FetchedView,
            Probe::SavedIndexes => Self::SavedIndexes,
            Probe::ResumedIndexes => Self::ResumedIndexes,
        }
    }
}

/// Counts that apply only to the workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "NamedCounts", into = "NamedCounts")]
pub struct WorkloadCoverage {
    cases: [u64; CASES.len()],
    /// The features and logs that were asked for. Their bits are those of [`Features`], followed by those of the logs.
    wanted: u32,
    /// For each feature and log, the features that one run has used together with it.
    used_with: [u32; Feature::ALL.len() + Log::ALL.len()],
}

impl WorkloadCoverage {
    /// The general counts that a campaign of the workload must also cover.
    pub(crate) const SHARED_ROWS: [&str; 12] = [
        "runs",
        "ticks",
        "power cuts",
        "kills",
        "shutdowns",
        "starts from a checkpoint",
        "leader crashes",
        "pauses",
        "isolated nodes",
        "one-way cuts",
        "clock steps",
        "installed snapshots",
    ];

    /// Counts that `case` has happened `count` more times.
    pub fn add(&mut self, case: Case, count: usize) {
        self.cases[case as usize] += count as u64;
    }

    /// Notes which features a run on `log` has used together. Its campaign must cover all of `wanted` on all `logs`.
    pub fn end_run(&mut self, log: Log, wanted: Features, logs: &[Log]) {
        let bit = |log: &Log| 1 << (Feature::ALL.len() + *log as usize);
        self.wanted = wanted.bits() | logs.iter().map(bit).sum::<u32>();
        let cases = CASES.iter().zip(self.cases).filter(|(_, count)| *count > 0);
        let used = cases.filter_map(|((_, feature), _)| *feature).collect::<Features>().bits();
        for (index, with) in self.used_with.iter_mut().enumerate() {
            *with = if (used | bit(&log)) & 1 << index == 0 { 0 } else { used };
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.wanted == 0
    }

    pub(crate) fn wants(&self, feature: Feature) -> bool {
        self.wants_bit(feature as usize)
    }

    pub(crate) fn wants_log(&self, log: Log) -> bool {
        self.wants_bit(Feature::ALL.len() + log as usize)
    }

    fn wants_bit(&self, index: usize) -> bool {
        self.wanted & 1 << index != 0
    }

    pub(crate) fn rows(self) -> impl Iterator<Item = (&'static str, u64)> {
        let rows = CASES.iter().zip(self.cases).enumerate();
        rows.filter_map(move |(index, (&(title, feature), count))| {
            let has_peers = Log::ALL.iter().any(|log| *log != Log::One && self.wants_log(*log));
            let needs_peers = [Case::FetchedView, Case::FetchedTable].map(|case| case as usize);
            let is_wanted = match index >= Case::LostTail as usize {
                true => self.wants_log(Log::Server),
                false if needs_peers.contains(&index) && !has_peers => false,
                false => feature.is_none_or(|feature| self.wants(feature)),
            };
            is_wanted.then_some((title, count))
        })
    }

    /// Returns the pairs of two features, or of a feature and a log, that no run has used. All of them touch one
    /// journal.
    pub fn missing_pairs(&self) -> Vec<String> {
        let features = Feature::ALL.map(|feature| format!("{feature:?}").to_lowercase());
        let logs = Log::ALL.map(|log| format!("the log `{}`", log.name()));
        let mut missing = Vec::new();
        for (one, name) in features.iter().chain(&logs).enumerate() {
            for (other, feature) in features.iter().enumerate().take(one) {
                let is_wanted = self.wants_bit(one) && self.wants_bit(other);
                if is_wanted && self.used_with[one] & 1 << other == 0 {
                    missing.push(format!("{feature} with {name}"));
                }
            }
        }
        missing
    }
}

impl Default for WorkloadCoverage {
    fn default() -> Self {
        Self { cases: [0; CASES.len()], wanted: 0, used_with: Default::default() }
    }
}

impl AddAssign for WorkloadCoverage {
    #[allow(clippy::suspicious_op_assign_impl, reason = "the sum of two sets is their union")]
    fn add_assign(&mut self, other: Self) {
        self.cases.iter_mut().zip(other.cases).for_each(|(mine, others)| *mine += others);
        self.used_with.iter_mut().zip(other.used_with).for_each(|(mine, others)| *mine |= others);
        self.wanted |= other.wanted;
    }
}

/// The form in JSON.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct NamedCounts {
    cases: BTreeMap<String, u64>,
    wanted: u32,
    used_with: [u32; Feature::ALL.len() + Log::ALL.len()],
}

impl From<WorkloadCoverage> for NamedCounts {
    fn from(coverage: WorkloadCoverage) -> Self {
        let cases = coverage.rows().map(|(title, count)| (title.to_owned(), count));
        let cases = cases.filter(|_| !coverage.is_empty()).collect();
        Self { cases, wanted: coverage.wanted, used_with: coverage.used_with }
    }
}

impl From<NamedCounts> for WorkloadCoverage {
    fn from(NamedCounts { cases, wanted, used_with }: NamedCounts) -> Self {
        let count = |index: usize| cases.get(CASES[index].0).copied().unwrap_or_default();
        Self { cases: std::array::from_fn(count), wanted, used_with }
    }
}
