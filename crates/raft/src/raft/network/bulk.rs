//! Lets a follower work in bulk while the log is under [load](super::load) and nothing waits on that follower.
//!
//! A follower that the quorum needs gets each entry at once, but learns of commits only each [`INTERVAL`], and so
//! applies many entries together. Any other follower is *deferred*: it also gets the entries only each interval. That
//! ends once a commit is late. Raft's safety does not depend on any of this, since messages are only delayed.

use std::sync::Arc;
use std::time::Duration;

use openraft::EntryPayload;
use openraft::alias::EntryOf;
use openraft::raft::AppendEntriesRequest;

use super::load::Load;
use super::{OwnLog, PeerClient};
use crate::raft::runtime::Now;
use crate::{LogId, Membership, TypeConfig};

/// How long entries and commits gather. It is short, since a crashed leader's successor must first apply and replicate
/// all that has gathered.
const INTERVAL: Duration = Duration::from_millis(24);

/// A commit is late if it takes from one check to the next. A stalled follower so pauses commits for two such times.
const CHECK_INTERVAL: Duration = Duration::from_millis(6);

/// How long a follower's report of readers counts.
const READERS_WAIT: Duration = Duration::from_secs(1);

/// Decides when one follower gets entries and commits.
#[derive(Debug, Default)]
pub(super) struct Bulk {
    load: Load,
    has_readers_until: Option<Now>,
    /// The last entry that was sent.
    sent: Option<LogId>,
    /// The last commit that was sent, and when the next one is due.
    told: Option<(Option<LogId>, Now)>,
    deferral: Option<Deferral>,
}

#[derive(Debug)]
struct Deferral {
    /// The entries up to this one are sent without a delay.
    released: Option<LogId>,
    next_release: Now,
    /// The entry that must be committed at the next check.
    checked: Option<LogId>,
    next_check: Now,
}

impl Bulk {
    /// True if the follower of `client` works in bulk.
    pub(super) fn is_on(&self, client: &PeerClient, now: Now) -> bool {
        let has_readers = self.has_readers_until.is_some_and(|until| now < until);
        let pays = client.network.is_always_bulk || (self.load.is_high(now) && !has_readers);
        pays && !client.network.waiting_peers.contains(client.id, now)
    }

    /// The time until which a deferred follower gets nothing. None if requests are due.
    pub(super) fn pause(&mut self, is_on: bool, log: &OwnLog, now: Now) -> Option<Now> {
        let mut deferral = self.deferral.take()?;
        if !is_on {
            return None;
        }
        if now >= deferral.next_check {
            if log.local_committed() < deferral.checked {
                return None;
            }
            deferral.checked = log.last();
            deferral.next_check = now + CHECK_INTERVAL;
            if now >= deferral.next_release {
                // Without new entries, only the last commit is left to send.
                if deferral.checked <= self.sent {
                    return None;
                }
                deferral.released = deferral.checked;
                deferral.next_release = now + INTERVAL;
            }
        }
        let deferral = self.deferral.insert(deferral);
        (self.sent >= deferral.released).then_some(deferral.next_check)
    }

    /// The entry after which a new one is awaited in place of a commit's notice, and until when.
    pub(super) fn notice_delay(&self, now: Now) -> Option<(Option<LogId>, Now)> {
        let (_, due) = self.told?;
        (now < due).then_some((self.sent, due))
    }

    /// Notes that `request` is sent, and replaces its commit by the former one until the next is due.
    pub(super) fn prepare(
        &mut self,
        request: &mut AppendEntriesRequest<TypeConfig>,
        is_on: bool,
        now: Now,
    ) {
        for entry in &request.entries {
            self.load.entry_sent(payload_bytes(entry), now);
        }
        let last = request.entries.last().map(|entry| entry.log_id);
        self.sent = last.or(request.prev_log_id);
        // openraft sends each commit once. Only the commit of these entries makes sure that another request follows.
        let may_withhold = is_on && self.deferral.is_none() && last > request.leader_commit;
        match self.told {
            Some((commit, due)) if may_withhold && now < due => request.leader_commit = commit,
            _ => self.told = Some((request.leader_commit, now + INTERVAL)),
        }
    }

    /// Notes that the follower has readers.
    pub(super) fn readers_reported(&mut self, now: Now) {
        self.has_readers_until = Some(now + READERS_WAIT);
    }

    /// Notes that the follower has stored the entries up to `last`, and defers it if no commit needs it.
    pub(super) fn entries_stored(&mut self, client: &PeerClient, last: Option<LogId>, now: Now) {
        if self.deferral.is_some() {
            return;
        }
        let log = &client.network.own_log;
        let prompt = &client.network.prompt_for_entries;
        let is_learner = |members: Arc<Membership>| members.voter_ids().all(|id| id != client.id);
        // A voter that answers before the commit stands in for a leader whose own disk is slower.
        let is_late = || log.local_committed() >= last || log.members().is_some_and(is_learner);
        if self.is_on(client, now) && is_late() && prompt.release(client, &last) {
            let newest = log.last();
            self.deferral = Some(Deferral {
                released: newest,
                next_release: now + INTERVAL,
                checked: newest,
                next_check: now + CHECK_INTERVAL,
            });
        } else {
            prompt.keep(client.id, last);
        }
    }
}

/// The size of an application's entry; zero for those of Raft itself.
pub(super) fn payload_bytes(entry: &EntryOf<TypeConfig>) -> usize {
    match &entry.payload {
        EntryPayload::Normal(entry) => entry.0.len(),
        _ => 0,
    }
}
