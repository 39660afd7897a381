use std::collections::BTreeSet;
use std::ops::AddAssign;

use catga_check::{Anomaly, Outcome, RunData, Verdict};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::nemesis::Nemesis;
use crate::schedule::FaultLog;

/// Counts of requests, faults and findings, added up over runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Counts {
    /// Completed runs.
    pub runs: u64,
    /// Seconds of faults.
    pub seconds: u64,
    /// Seconds of faults with three nodes.
    pub seconds_of_three_nodes: u64,
    /// Seconds of faults with five nodes.
    pub seconds_of_five_nodes: u64,
    /// Requests.
    pub operations: u64,
    /// Commands that succeeded.
    pub acknowledged: u64,
    /// Rejections.
    pub refused: u64,
    /// Requests with the outcome *not executed*.
    pub not_executed: u64,
    /// Commands with unknown outcome.
    pub unknown: u64,
    /// Retried requests.
    pub repeated: u64,
    /// Killed leaders.
    pub leader_kills: u64,
    /// Killed followers.
    pub follower_kills: u64,
    /// Simultaneous kills of a majority.
    pub majority_kills: u64,
    /// Simultaneous kills of all nodes.
    pub all_kills: u64,
    /// Kills during a backup.
    pub kills_at_backups: u64,
    /// Paused processes.
    pub pauses: u64,
    /// Partitions in both directions.
    pub partitions: u64,
    /// Partitions in one direction.
    pub one_way_cuts: u64,
    /// Nodes with flapping links.
    pub flaps: u64,
    /// Slow links.
    pub slow_links: u64,
    /// Reset connections.
    pub resets: u64,
    /// Full disks.
    pub full_disks: u64,
    /// Power cuts of one node.
    pub power_cuts: u64,
    /// Simultaneous power cuts of all nodes.
    pub power_cuts_of_all: u64,
    /// Graceful shutdowns.
    pub stops: u64,
    /// Rolling restarts.
    pub rolling_restarts: u64,
    /// Members that were removed and joined again with an empty disk.
    pub replaced_members: u64,
    /// Nodes with a low limit of open files and many idle connections.
    pub few_files: u64,
    /// Nodes whose log output could not be written or was not read.
    pub bad_logs: u64,
    /// Nodes whose wall clock jumped.
    pub clock_jumps: u64,
    /// Nodes that lost a segment of their Raft log.
    pub lost_segments: u64,
    /// Silent, slow or wrong name servers.
    pub bad_names: u64,
    /// Join requests without the cluster's secret.
    pub strangers: u64,
    /// Changes of the leader between two builds, during an upgrade.
    pub leaders_of_other_build: u64,
    /// Completed backups.
    pub backups: u64,
    /// Backups that were requested and not completed.
    pub backups_failed: u64,
    /// Backups restored into new clusters.
    pub restores: u64,
    /// Sum of the final terms of the runs, which counts elections.
    pub terms: u64,
    /// Longest time from the last fault to an acknowledged command.
    pub longest_recovery_ms: u64,
    /// Longest time without an acknowledgement during faults.
    pub longest_silence_ms: u64,
    /// Lost acknowledged commands.
    pub lost: u64,
    /// Commands that took effect twice.
    pub doubled: u64,
    /// Stale reads.
    pub stale: u64,
    /// Violations of linearizability.
    pub not_linearizable: u64,
    /// Replies to other requests, and changed replies to retries.
    pub wrong_replies: u64,
    /// All findings.
    pub violations: u64,
    /// Checkers that could not decide.
    pub undecided: u64,
}

impl Counts {
    pub(crate) fn of(run: &RunData, verdicts: &[(&str, Verdict)], fault_log: &FaultLog) -> Self {
        let mut counts = Self { runs: 1, ..Self::default() };
        for operation in run.history.operations() {
            counts.operations += 1;
            counts.repeated += u64::from(operation.attempt > 1);
            match &operation.outcome {
                Outcome::Ok(_) => counts.acknowledged += u64::from(operation.is_command()),
                Outcome::Rejected(_) => counts.refused += 1,
                Outcome::NotExecuted => counts.not_executed += 1,
                Outcome::Unknown => counts.unknown += u64::from(operation.is_command()),
            }
        }
        let count = |kinds: &[Nemesis]| {
            kinds.iter().filter_map(|kind| fault_log.installed.get(kind)).sum::<u64>()
        };
        counts.leader_kills = count(&[Nemesis::KillLeader]);
        counts.follower_kills = count(&[Nemesis::KillFollower]);
        counts.majority_kills = count(&[Nemesis::KillMajority]);
        counts.all_kills = count(&[Nemesis::KillAll]);
        counts.kills_at_backups = count(&[Nemesis::KillAtBackup]);
        counts.pauses = count(&[Nemesis::PauseLeader, Nemesis::PauseAny]);
        counts.partitions = count(&[Nemesis::LeaderInMinority, Nemesis::LeaderInMajority]);
        counts.one_way_cuts = count(&[Nemesis::LeaderMute, Nemesis::LeaderDeaf, Nemesis::OneWay]);
        counts.flaps = count(&[Nemesis::Flap]);
        counts.slow_links = count(&[Nemesis::LateLinks, Nemesis::Dribble]);
        counts.resets = count(&[Nemesis::Resets]);
        counts.full_disks = count(&[Nemesis::FullDisk]);
        counts.power_cuts = count(&[Nemesis::PowerCut]);
        counts.power_cuts_of_all = count(&[Nemesis::PowerCutAll]);
        counts.stops = count(&[Nemesis::Stop]);
        counts.rolling_restarts = count(&[Nemesis::RollingRestart]);
        counts.replaced_members = count(&[Nemesis::ReplaceMember]);
        counts.few_files = count(&[Nemesis::FewFiles]);
        counts.bad_logs = count(&[Nemesis::UnwritableLog, Nemesis::UnreadLog]);
        counts.clock_jumps = count(&[Nemesis::ClockJumps]);
        counts.lost_segments = count(&[Nemesis::LostSegment]);
        counts.bad_names = count(&[Nemesis::BadNames]);
        counts.strangers = count(&[Nemesis::UnauthorizedNode]);
        counts.leaders_of_other_build = fault_log.leaders_of_other_build;
        counts.backups = fault_log.made();
        counts.backups_failed = fault_log.backups.len() as u64 - counts.backups;
        counts.count_findings(verdicts);
        counts
    }

    /// Sets the duration of the faults.
    pub(crate) fn set_duration(&mut self, seconds: u64, nodes: usize) {
        self.seconds = seconds;
        match nodes {
            3 => self.seconds_of_three_nodes = seconds,
            5 => self.seconds_of_five_nodes = seconds,
            _ => {}
        }
    }

    fn count_findings(&mut self, verdicts: &[(&str, Verdict)]) {
        // Several checkers may report the same operation, for each node: count it once.
        let wrong = |kinds: &[Anomaly]| {
            let findings = verdicts.iter().flat_map(|(_, verdict)| verdict.findings());
            let findings = findings.filter(|it| kinds.contains(&it.anomaly));
            findings.map(|it| it.operations.first()).collect::<BTreeSet<_>>().len() as u64
        };
        self.lost = wrong(&[Anomaly::Lost]);
        self.doubled = wrong(&[Anomaly::Duplicate]);
        self.stale = wrong(&[Anomaly::Stale]);
        self.not_linearizable = wrong(&[Anomaly::NotLinearizable, Anomaly::WrongState]);
        self.wrong_replies = wrong(&[Anomaly::WrongReply, Anomaly::ConflictingAnswers]);
        for (_, verdict) in verdicts {
            let findings = verdict.findings();
            self.violations += findings.len() as u64;
            self.undecided += u64::from(matches!(verdict, Verdict::Undecided(_)));
        }
    }

    /// Returns names and counts, for a table.
    pub fn rows(&self) -> Vec<(String, u64)> {
        let value = serde_json::to_value(self).unwrap_or_default();
        let fields = value.as_object().into_iter().flatten();
        let mut rows: Vec<_> = fields
            .map(|(name, count)| (name.replace('_', " "), count.as_u64().unwrap_or_default()))
            .collect();
        rows.sort();
        rows
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        // All fields are numbers, so iterating over JSON avoids listing them.
        let numbers = |counts: &Self| serde_json::to_value(counts).unwrap_or_default();
        let (mut sum, more) = (numbers(self), numbers(&other));
        for (name, count) in sum.as_object_mut().into_iter().flatten() {
            let number = |count: &Value| count.as_u64().unwrap_or_default();
            let (one, other) = (number(count), number(&more[name]));
            // The `longest_*` fields are maxima, not sums.
            let total = if name.starts_with("longest") { one.max(other) } else { one + other };
            *count = total.into();
        }
        *self = serde_json::from_value(sum).expect("the fields are the same");
    }
}

#[cfg(test)]
mod tests {
    use catga_check::Finding;

    use super::*;

    #[test]
    fn counts_add_up() {
        let mut sum = Counts { runs: 1, pauses: 3, ..Counts::default() };
        sum += sum;
        assert_eq!(sum, Counts { runs: 2, pauses: 6, ..Counts::default() });
        assert!(sum.rows().contains(&("pauses".to_owned(), 6)));
        let mut total = Counts::default();
        for (seconds, nodes) in [(60, 3), (20, 5)] {
            let mut counts = Counts::default();
            counts.set_duration(seconds, nodes);
            total += counts;
        }
        assert_eq!(
            (total.seconds, total.seconds_of_three_nodes, total.seconds_of_five_nodes),
            (80, 60, 20)
        );
    }

    #[test]
    fn longest_durations_are_maxima() {
        let mut sum = Counts { runs: 12, pauses: 107, ..Counts::default() };
        for longest_recovery_ms in [700, 300] {
            sum += Counts { runs: 1, longest_recovery_ms, ..Counts::default() };
        }
        let expected =
            Counts { runs: 14, pauses: 107, longest_recovery_ms: 700, ..Counts::default() };
        assert_eq!(sum, expected);
    }

    #[test]
    fn findings_are_counted_by_anomaly() {
        let finding = |anomaly, operation| Finding {
            anomaly,
            what: String::new(),
            operations: vec![operation],
        };
        let verdicts = [
            ("one", Verdict::Violated(vec![finding(Anomaly::Lost, 1), finding(Anomaly::Stale, 2)])),
            ("two", Verdict::Violated(vec![finding(Anomaly::Lost, 1), finding(Anomaly::Lost, 3)])),
            (
                "three",
                Verdict::Violated(vec![
                    finding(Anomaly::WrongReply, 4),
                    finding(Anomaly::ConflictingAnswers, 5),
                    finding(Anomaly::NotLinearizable, 6),
                    finding(Anomaly::Duplicate, 7),
                ]),
            ),
            ("four", Verdict::Undecided(String::new())),
        ];
        let mut counts = Counts::default();
        counts.count_findings(&verdicts);
        let expected = Counts {
            lost: 2,
            doubled: 1,
            stale: 1,
            not_linearizable: 1,
            wrong_replies: 2,
            violations: 8,
            undecided: 1,
            ..Counts::default()
        };
        assert_eq!(counts, expected);
    }
}
