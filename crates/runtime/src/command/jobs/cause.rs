//! The cause of a job or a saga: the event or command that has led to it. The cause decides which events a saga gets.
//!
//! Suppose a subscriber of `Placed` sends a command that begins a saga, and the customer pays before the saga runs. The
//! saga must still get `Paid`. So it gets the events since its cause, `Placed`, and not only those since its own start.
//!
//! - A **chain** is a sequence of subscribers, jobs, calls and sagas, each of which leads to the next. All of them
//!   pass on the first cause. A spawned task stays in the chain only if it calls with the `Context::current()` of the
//!   code that spawned it.
//! - A **link** tells the later sagas of a chain to skip some events: those of one type in one stream, up to a version.
//!   It is added when a subscriber in the chain handles such an event, or when a saga of the chain receives it.
//! - A **round** begins when a chain repeats itself, as with a command that sends itself each month. A saga gets an
//!   event from before its round only if no other saga of the chain has received that event.
//!
//! In this file, an event *counts* if the sagas of the chain may get it. `docs/guide/sagas.md` has the rules
//! as a program sees them.

use std::collections::BTreeMap;
use std::mem::{replace, take};
use std::sync::Arc;

use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, RecordedEvent, StreamName, payload_hash};
use prost::Message;

use super::chain::Chain;
use super::got_events::GotEvents;
use super::passed_cause::PassedCause;
use super::remote_cause::RemoteCause;
use crate::base::failure_events::is_failure_event;

/// A cause passes on at most this many links. The limit is needed because each saga stores the links of its cause.
///
/// It is checked where links could pile up: when a work item calls one saga after another, and when a chain reaches the
/// same subscriber again.
const LINKS_MAX: usize = 64;

/// Where a chain, or its current round, began. The sagas of the chain get the events from there on, however late they
/// begin.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Cause {
    /// The offset from which events count. If it is `None`, the next work item of the chain sets it to the item's own
    /// offset.
    #[prost(uint64, optional, tag = "1")]
    pub(crate) offset: Option<u64>,
    /// The stream of the event that began the chain or the round; empty if no event did.
    #[prost(string, tag = "2")]
    stream: String,
    /// The events of `stream` up to this version do not count.
    #[prost(uint64, tag = "3")]
    version: u64,
    /// The hashes of the names of the commands and subscribers in the chain. A name that recurs begins a round.
    #[prost(fixed32, repeated, tag = "4")]
    commands: Vec<u32>,
    /// The links. A key is `EVENT STREAM`: an event's name, a space, and a stream's name. The value is a version. For
    /// example, `"Paid order/7"` with the value 3 means that the `Paid` events of `order/7` up to version 3 do not
    /// count.
    #[prost(btree_map = "string, uint64", tag = "5")]
    links: BTreeMap<String, u64>,
    /// The original `offset` of the chain. Set once a later [round](Self::begin_again) has begun.
    #[prost(uint64, optional, tag = "6")]
    first_offset: Option<u64>,
    /// The original `stream`, if `first_offset` is set.
    #[prost(string, tag = "7")]
    first_stream: String,
    /// The original `version`, if `first_offset` is set.
    #[prost(uint64, tag = "8")]
    first_version: u64,
    /// A named job replaces a waiting job of the same name, and so postpones it. In the record of such a job, this
    /// is the cause of the replaced job (the oldest, after several replacements). When the job runs, it
    /// [goes back](Self::go_back_to) to that cause.
    #[prost(message, optional, boxed, tag = "9")]
    pub(crate) replaced: Option<Box<Cause>>,
    /// Set if the chain began in another application or has passed through one. It describes the cause by wall-clock
    /// timestamps, since two journals share no offsets. A new round clears it.
    #[prost(message, optional, boxed, tag = "10")]
    pub(crate) remote: Option<Box<RemoteCause>>,
    /// True if the chain has passed through one of the [failure events](crate::base::failure_events). Its later
    /// failures then record no such event.
    #[prost(bool, tag = "11")]
    pub(crate) follows_failure: bool,
    /// The last postponement of a job of the chain.
    #[prost(message, optional, boxed, tag = "12")]
    postponed: Option<Box<Postponement>>,
}

/// Where the command or the event is that has postponed a job. The fields are those of a [`Cause`].
#[derive(Clone, PartialEq, Message)]
struct Postponement {
    #[prost(uint64, tag = "1")]
    offset: u64,
    #[prost(string, tag = "2")]
    stream: String,
    #[prost(uint64, tag = "3")]
    version: u64,
}

/// The parts of a delivered event that [`Cause::of_delivery`] needs.
#[derive(Clone)]
pub(crate) struct DeliveredEvent {
    name: Arc<str>,
    stream: StreamName,
    version: u64,
    offset: Offset,
    /// The wall time of the event.
    at_ms: u64,
}

impl From<&RecordedEvent> for DeliveredEvent {
    fn from(RecordedEvent { name, meta, .. }: &RecordedEvent) -> Self {
        Self {
            name: name.clone(),
            stream: meta.stream.clone(),
            version: meta.version,
            offset: meta.position.offset,
            at_ms: meta.at.as_millis(),
        }
    }
}

impl Cause {
    /// Finds the cause of the events and jobs that `subscriber` records when it handles `event`.
    ///
    /// If the event belongs to a chain, the subscriber continues that chain. If the chain has reached this subscriber
    /// before, a round begins at the event. Any other event begins a new chain.
    pub(crate) async fn of_delivery(
        journal: &dyn Journal,
        subscriber: &str,
        event: &DeliveredEvent,
    ) -> Result<Self, Fault> {
        let mut passed = PassedCause::read(journal, event.offset).await?;
        let mut follows_failure = is_failure_event(&event.name);
        if let PassedCause::Chain(cause) = &mut passed {
            follows_failure |= cause.follows_failure;
            cause.follows_failure = follows_failure;
            if let Some(remote) = &mut cause.remote {
                remote.enter(event.at_ms);
            }
            let is_repeated = !cause.add(&format!("subscriber {subscriber}"));
            // Continue the chain, unless this subscriber recurs and the links are at their limit. In that case, fall
            // through and begin a new chain: a subscriber that triggers itself would add links without end.
            if !is_repeated || cause.links.len() < LINKS_MAX {
                if is_repeated {
                    cause.begin_again(Some(event.offset.0));
                }
                if is_repeated || cause.offset.is_none() {
                    // Leave `cause.version` at zero, so that earlier events of other types in this stream still count.
                    // The link below leaves out only the events of the delivered type.
                    cause.offset = Some(event.offset.0);
                    cause.stream = event.stream.to_string();
                }
                cause.links.insert(format!("{} {}", event.name, event.stream), event.version);
                return Ok(take(cause));
            }
        }

        // The event begins a new chain.
        let offset = Some(event.offset.0);
        let stream = event.stream.to_string();
        let mut cause =
            Self { offset, stream, version: event.version, follows_failure, ..Self::default() };
        if let PassedCause::Unknown = passed {
            cause.remote =
                Box::pin(RemoteCause::of_copy(journal, event.offset)).await?.map(Box::new);
        }
        cause.add(&format!("subscriber {subscriber}"));
        Ok(cause)
    }

    /// The cause for work that is done here on behalf of another application's work item.
    pub(crate) fn of_remote_work(remote: RemoteCause) -> Self {
        Self { remote: Some(Box::new(remote)), ..Self::default() }
    }

    /// Adds a command or a subscriber to the chain. Returns false if that name is already in the chain.
    pub(crate) fn add(&mut self, command: &str) -> bool {
        let hash = payload_hash(command.as_bytes()) as u32;
        let is_new = !self.commands.contains(&hash);
        if is_new {
            self.commands.push(hash);
        }
        if let Some(remote) = &mut self.remote {
            remote.note_name(hash);
        }
        is_new
    }

    /// Begins a round at `offset`. Without an offset, the round begins at the next work item of the chain.
    ///
    /// The sagas of the round get an earlier event only if no other saga of the chain has received that event.
    pub(crate) fn begin_again(&mut self, offset: Option<u64>) {
        self.replaced = None;
        self.remote = None;
        let former_offset = replace(&mut self.offset, offset);
        let former_stream = take(&mut self.stream);
        let former_version = take(&mut self.version);

        // The start of the first round is kept, since it identifies the chain.
        if self.first_offset.is_none() {
            self.first_offset = former_offset;
            self.first_stream = former_stream;
            self.first_version = former_version;
        }
    }

    /// Makes the cause of a postponed job of `command` begin at the cause of the `first` job of its name.
    ///
    /// A round begins at the postponement if the command has occurred in the first chain before. It also does unless
    /// the command `is_saga`, since its handler may begin one saga for each instalment, and a payment must count once.
    pub(crate) fn go_back_to(&mut self, first: Self, command: &str, is_saga: bool) {
        let later = replace(self, first);
        if !self.add(command) || !is_saga {
            self.begin_again(later.offset);
            self.stream.clone_from(&later.stream);
            self.remote = later.remote;
        }

        // What the later chain has handled or received does not count.
        for (name, version) in later.links {
            let known = self.links.entry(name).or_default();
            *known = version.max(*known);
        }
        for hash in later.commands {
            if !self.commands.contains(&hash) {
                self.commands.push(hash);
            }
        }
        self.follows_failure = later.follows_failure;

        let offset = later.offset.unwrap_or_default();
        let postponement = Postponement { offset, stream: later.stream, version: later.version };
        self.postponed = Some(Box::new(postponement));
    }

    pub(crate) const fn is_postponed(&self) -> bool {
        self.postponed.is_some()
    }

    /// The offset of the last postponement, and the version of the event in `stream` that has caused it. That version
    /// is zero if no event of `stream` has.
    pub(crate) fn postponement(&self, stream: &str) -> Option<(u64, u64)> {
        let postponed = self.postponed.as_ref()?;
        let version = if postponed.stream == stream { postponed.version } else { 0 };
        Some((postponed.offset, version))
    }

    /// Makes the later sagas of the chain skip the events that one saga has received.
    ///
    /// `got` pairs each `EVENT STREAM` key (see `links`) with the version of the last such event that the saga
    /// received. If the links then exceed [`LINKS_MAX`], all of them are dropped and a round begins instead.
    pub(crate) fn skip(&mut self, got: impl Iterator<Item = (String, u64)>) {
        for (name, version) in got {
            let known = self.links.entry(name).or_default();
            *known = version.max(*known);
        }
        if self.links.len() > LINKS_MAX {
            self.begin_again(None);
            self.links.clear();
        }
    }

    /// Makes the later sagas of the chain skip the events in `got`, which sagas of other applications have received.
    ///
    /// If `got` is incomplete (`is_unknown`), those sagas may have received any event between the wall times `since_ms`
    /// and `now_ms`. Such events are *in doubt*: a later saga that waits for one of them pauses. Only the events
    /// after `now_ms` then count.
    pub(crate) fn skip_remote(&mut self, got: &GotEvents, since_ms: u64, now_ms: u64) {
        if got.is_empty() {
            return;
        }
        let remote = self.remote.get_or_insert_default();
        remote.got.add(got);
        if take(&mut remote.got.is_unknown) {
            remote.begin_round(since_ms, now_ms + 1);
            // Clear the local offsets too. Otherwise a saga would still get all events since them, including those in
            // doubt.
            self.offset = None;
            self.first_offset = None;
            self.replaced = None;
        }
    }

    /// Identifies the chain of a saga that has this cause. The saga runs `command`, and counts events from `offset`.
    pub(crate) fn chain(&self, command: &str, offset: u64) -> Chain {
        let own_name = payload_hash(command.as_bytes()) as u32;
        let first_name = self.commands.first().copied().unwrap_or(own_name);
        let chain_from = |offset, stream: &str, version| Chain {
            offset,
            stream_hash: payload_hash(stream.as_bytes()),
            version,
            first_name,
        };
        match self.first_offset {
            Some(first_offset) => chain_from(first_offset, &self.first_stream, self.first_version),
            None => chain_from(offset, &self.stream, self.version),
        }
    }

    /// The earliest offset from which events may matter: the start of the first round.
    pub(super) fn earliest(&self) -> Option<u64> {
        self.first_offset.or(self.offset)
    }

    /// True if a later round has begun, or a job was postponed. A saga may then get only some of the events since the
    /// [`earliest`](Self::earliest) offset.
    pub(super) fn is_round(&self) -> bool {
        self.first_offset.is_some() || self.is_postponed()
    }

    /// A copy of the links: for each `EVENT STREAM`, the version up to which such events do not count.
    pub(super) fn linked(&self) -> Vec<(String, u64)> {
        self.links.clone().into_iter().collect()
    }

    /// The events that this cause skips because sagas have received them, in a form that another application can use.
    pub(crate) async fn got(&self, journal: &dyn Journal) -> Result<GotEvents, Fault> {
        let mut got = GotEvents::of(journal, self.linked()).await?;
        if let Some(remote) = &self.remote {
            got.add(&remote.got);
        }
        Ok(got)
    }

    /// True if `event` is the event that began the chain, or precedes that event in the same stream.
    pub(super) fn is_begun_by(&self, event: &RecordedEvent) -> bool {
        event.meta.stream.as_str() == self.stream && event.meta.version <= self.version
    }

    /// True if an event has begun the chain, in this application or in another one.
    pub(crate) fn is_event(&self) -> bool {
        !self.stream.is_empty() || self.remote.as_ref().is_some_and(|remote| remote.is_passed_on())
    }

    /// The hashed names of the chain's commands and subscribers, to be passed to another application. Empty unless an
    /// event has begun the chain.
    pub(super) fn passed_names(&self) -> &[u32] {
        if self.is_event() { &self.commands } else { &[] }
    }

    /// For a saga that waits for events in `stream`, returns the version after which they count. `names` has one
    /// `EVENT STREAM` key (see `links`) for each event type that the saga waits for.
    ///
    /// The event that began the chain does not count, and neither do the linked events.
    pub(crate) fn version_in(&self, stream: &str, names: &[String]) -> u64 {
        let linked = names.iter().filter_map(|name| self.links.get(name).copied());
        let of_first_event = if self.stream == stream { self.version } else { 0 };
        linked.fold(of_first_event, u64::max)
    }
}
