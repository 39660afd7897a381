//! The table of known peer processes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use catga_journal::{MemberState, MemberStatus};
use catga_vocabulary::NodeName;

use super::strangers::Strangers;
use super::wire::{PeerPhase, PeerStatus};
use crate::Address;

/// The capacity of the table. When it is full, a new process evicts the longest-silent unreachable one, or is ignored.
pub(crate) const PROCESSES_MAX: usize = 1024;

/// A member is unreachable when it was not heard for this long.
const SILENT_AFTER: Duration = Duration::from_secs(2);

/// How long an unreachable member is listed.
const LISTED_FOR: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// How long a process that has left stays in the table, so that a late message does not revive it.
const LEFT_FOR: Duration = Duration::from_secs(30);

/// A member lags when it is more places behind than this.
///
/// It is independent of `LAG_MAX` in `catga-raft`, which counts Raft entries and decides when a learner gets a
/// vote. This one only sets the reported state of a member, and an entry may take several places.
const LAG_PLACES: u64 = 1024;

/// A node of the application.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Its name, its state and its engine version.
    pub status: MemberStatus,
    /// The last value that the node has [announced](crate::Peers::announce).
    pub announcement: Bytes,
}

#[derive(Debug, Default)]
pub(crate) struct Members {
    processes: BTreeMap<Address, Process>,
    /// This node's announcement, and its number.
    pub(crate) announcement: (Bytes, u64),
    pub(crate) strangers: Strangers,
}

#[derive(Debug, Default)]
struct Process {
    /// Its last status, with the newest announcement that was received. None until it has answered
    /// as a node of this incarnation.
    status: Option<PeerStatus>,
    heard_at: Duration,
    /// How long its last answer to a status request took.
    round_trip: Duration,
    is_gone: bool,
    is_lagging: bool,
    /// When the last status request was sent; none if a request is due now.
    asked_at: Option<Duration>,
    is_being_asked: bool,
}

impl Process {
    fn phase(&self) -> Option<PeerPhase> {
        self.status.as_ref().map(PeerStatus::phase)
    }

    fn is_member(&self) -> bool {
        self.phase().is_some_and(|phase| phase != PeerPhase::Left)
    }

    fn is_reachable(&self, now: Duration) -> bool {
        let is_alive = self.phase().is_some_and(|phase| phase < PeerPhase::Stopped);
        is_alive && !self.is_gone && now.saturating_sub(self.heard_at) < SILENT_AFTER
    }
}

impl Members {
    pub(crate) fn new(announcement: Bytes) -> Self {
        Self { announcement: (announcement, 1), ..Self::default() }
    }

    pub(crate) fn len(&self) -> usize {
        self.processes.len()
    }

    /// The highest place that a reachable node has reported.
    pub(crate) fn highest_place(&self, now: Duration) -> u64 {
        let reachable = self.processes.values().filter(|process| process.is_reachable(now));
        reachable.filter_map(|process| Some(process.status.as_ref()?.place)).max().unwrap_or(0)
    }

    pub(crate) fn announce(&mut self, announcement: Bytes) {
        self.announcement = (announcement, self.announcement.1 + 1);
        self.ask_all_now();
    }

    /// Makes a status request due for each process.
    pub(crate) fn ask_all_now(&mut self) {
        self.processes.values_mut().for_each(|process| process.asked_at = None);
    }

    /// Adds a process that may exist.
    pub(crate) fn add(&mut self, address: &Address, now: Duration) {
        if !self.processes.contains_key(address) && (self.len() < PROCESSES_MAX || self.evict(now))
        {
            self.processes.insert(address.clone(), Process::default());
        }
    }

    /// Removes the unreachable process that was silent longest. Returns false if there is none.
    fn evict(&mut self, now: Duration) -> bool {
        // A process without a status is new, and is removed if it does not answer.
        let unreachable = self
            .processes
            .iter()
            .filter(|(_, process)| process.status.is_some() && !process.is_reachable(now));
        let oldest = unreachable
            .min_by_key(|(_, process)| process.heard_at)
            .map(|(address, _)| address.clone());
        oldest.is_some_and(|address| self.processes.remove(&address).is_some())
    }

    /// Adds the announcements to a status for `to`.
    pub(crate) fn complete(&self, to: &Address, status: PeerStatus) -> PeerStatus {
        let known = self.processes.get(to).and_then(|process| process.status.as_ref());
        let (announcement, number) = &self.announcement;
        let has_ours = known.is_some_and(|known| known.known_number == *number);
        PeerStatus {
            announcement_number: *number,
            announcement: (!has_ours).then(|| announcement.clone()),
            known_number: known.map_or(0, |known| known.announcement_number),
            ..status
        }
    }

    /// Notes the status of a node of this incarnation. This node has read up to `place`.
    pub(crate) fn heard(
        &mut self,
        from: &Address,
        mut status: PeerStatus,
        place: u64,
        now: Duration,
    ) {
        self.add(from, now);
        let Some(process) = self.processes.get_mut(from) else { return };
        if process.phase() == Some(PeerPhase::Left) {
            return;
        }
        let former = process.status.take().unwrap_or_default();
        if status.announcement.is_none() || status.announcement_number < former.announcement_number
        {
            status.announcement_number = former.announcement_number;
            status.announcement = former.announcement;
        }
        process.is_lagging = status.phase() == PeerPhase::Starting
            || place.saturating_sub(status.applied_place) > LAG_PLACES;
        process.status = Some(status);
        process.heard_at = now;
        process.is_gone = false;
    }

    /// Notes that `address` has answered a status request after `round_trip`.
    pub(crate) fn answered(&mut self, address: &Address, round_trip: Duration) {
        if let Some(process) = self.processes.get_mut(address) {
            process.round_trip = round_trip;
        }
    }

    /// When a process of the node `name` last sent its status; none if none has.
    pub(crate) fn heard_at(&self, name: &NodeName) -> Option<Duration> {
        let named = self.processes.iter().filter(|(address, _)| address.name == *name);
        let heard = named.filter(|(_, process)| process.status.is_some());
        heard.map(|(_, process)| process.heard_at).max()
    }

    /// Zero until `address` has answered.
    pub(crate) fn round_trip(&self, address: &Address) -> Duration {
        self.processes.get(address).map_or(Duration::ZERO, |process| process.round_trip)
    }

    /// Notes that `address` did not answer as a node of this incarnation.
    pub(crate) fn unanswered(&mut self, address: &Address, is_gone: bool) {
        match self.processes.get_mut(address) {
            Some(process) if process.status.is_some() => process.is_gone |= is_gone,
            _ => drop(self.processes.remove(address)),
        }
    }

    /// Returns the processes that are due for a status request, and marks their requests as pending.
    pub(crate) fn take_due(
        &mut self,
        leader: Option<&Address>,
        (interval, leader_interval): (Duration, Duration),
        now: Duration,
    ) -> Vec<Address> {
        leader.inspect(|leader| self.add(leader, now));
        let mut due = Vec::new();
        for (address, process) in self.processes.iter_mut() {
            let is_leader = leader == Some(address);
            let interval = if is_leader { leader_interval } else { interval };
            let is_due = process.asked_at.is_none_or(|at| now.saturating_sub(at) >= interval);
            let has_left = process.phase() == Some(PeerPhase::Left) && !is_leader;
            if is_due && !process.is_being_asked && !has_left {
                process.asked_at = Some(now);
                process.is_being_asked = true;
                due.push(address.clone());
            }
        }
        due
    }

    pub(crate) fn asked(&mut self, address: &Address) {
        if let Some(process) = self.processes.get_mut(address) {
            process.is_being_asked = false;
        }
    }

    /// The processes that may be running.
    pub(crate) fn addresses(&self) -> Vec<Address> {
        let running =
            self.processes.iter().filter(|(_, process)| process.phase() != Some(PeerPhase::Left));
        running.map(|(address, _)| address.clone()).collect()
    }

    /// The reachable peers that have caught up and may lead, the most advanced first.
    pub(crate) fn candidates(&self, now: Duration) -> Vec<Address> {
        let mut running: Vec<_> = self.processes.iter().collect();
        running.retain(|(_, process)| {
            process.is_reachable(now) && process.phase() == Some(PeerPhase::Running)
        });
        running.sort_by_key(|(_, process)| {
            std::cmp::Reverse(process.status.as_ref().map(|status| status.applied_place))
        });
        running.into_iter().map(|(address, _)| address.clone()).collect()
    }

    /// The place up to which all members allow a cut, unreachable ones included. At most `backed_up` unless a peer is
    /// running, which proves that two disks have the state.
    pub(crate) fn cut_place(&self, now: Duration, backed_up: u64) -> u64 {
        let members = || self.processes.values().filter(|process| process.is_member());
        let lowest = members().filter_map(|process| Some(process.status.as_ref()?.cut_place)).min();
        let runs = |process: &Process| {
            process.is_reachable(now) && process.phase() == Some(PeerPhase::Running)
        };
        let on_two_disks = if members().any(runs) { u64::MAX } else { backed_up };
        lowest.unwrap_or(backed_up).min(on_two_disks)
    }

    /// The last status of each member, unreachable ones included, and the time since it was heard.
    pub(crate) fn last_statuses(
        &self,
        now: Duration,
    ) -> impl Iterator<Item = (&PeerStatus, Duration)> {
        let members = self.processes.values().filter(|process| process.is_member());
        members.filter_map(move |process| {
            Some((process.status.as_ref()?, now.saturating_sub(process.heard_at)))
        })
    }

    /// The process of the member `name`.
    pub(crate) fn resolve(&self, name: &NodeName) -> Option<&Address> {
        let named = self
            .processes
            .iter()
            .filter(|(address, process)| address.name == *name && process.is_member());
        named
            .max_by_key(|(_, process)| (!process.is_gone, process.heard_at))
            .map(|(address, _)| address)
    }

    /// The members other than `own`.
    pub(crate) fn list(
        &self,
        own: &NodeName,
        leader: Option<&Address>,
        now: Duration,
    ) -> Vec<Member> {
        let current = |address: &Address| {
            address.name != *own && self.resolve(&address.name) == Some(address)
        };
        let member = |(address, process): (&Address, &Process)| {
            let status = process.status.as_ref()?;
            let state = match (process.is_reachable(now), process.is_lagging) {
                (false, _) => MemberState::Unreachable,
                (true, true) => MemberState::Lagging,
                (true, false) => MemberState::Available,
            };
            let member = MemberStatus::new(address.name.clone(), state, leader == Some(address));
            Some(Member {
                status: member.with_engine_version(status.engine_version),
                announcement: status.announcement.clone().unwrap_or_default(),
            })
        };
        self.processes.iter().filter(|(address, _)| current(address)).filter_map(member).collect()
    }

    /// Removes the member `name`, unless it is reachable.
    pub(crate) fn forget(&mut self, name: &NodeName, now: Duration) {
        self.processes
            .retain(|address, process| address.name != *name || process.is_reachable(now));
    }

    /// Removes the processes that were replaced by a later one of their node, or were not heard for
    /// too long.
    pub(crate) fn expire(&mut self, own: &NodeName, now: Duration) {
        let is_expired = |address: &Address, process: &Process| {
            let silence = now.saturating_sub(process.heard_at);
            let is_replaced = address.name == *own
                || self.processes.iter().any(|(other, later)| {
                    other.name == address.name
                        && later.status.is_some()
                        && later.heard_at > process.heard_at
                });
            match process.phase() {
                None => false,
                Some(PeerPhase::Left) => silence >= LEFT_FOR,
                Some(_) => silence >= LISTED_FOR || (is_replaced && !process.is_reachable(now)),
            }
        };
        let expired =
            self.processes.iter().filter(|(address, process)| is_expired(address, process));
        let expired: Vec<_> = expired.map(|(address, _)| address.clone()).collect();
        self.processes.retain(|address, _| !expired.contains(address));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::InstanceId;

    #[test]
    fn full_table_replaces_only_the_longest_silent_unreachable_process() {
        let address = |n: u64| Address { name: NodeName::new("node"), life: InstanceId(n) };
        let mut members = Members::new(Bytes::new());
        let most = PROCESSES_MAX as u64;
        for n in 0..most {
            members.heard(&address(most - n), PeerStatus::default(), 0, Duration::from_micros(n));
        }
        let has = |members: &Members, n| members.processes.contains_key(&address(n));
        members.add(&address(0), SILENT_AFTER / 2);
        assert!(!has(&members, 0), "all are reachable");
        members.add(&address(0), SILENT_AFTER * 2);
        assert!(has(&members, 0) && !has(&members, most));
        assert_eq!(members.len(), PROCESSES_MAX);
    }
}
