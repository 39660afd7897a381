//! The cause of a send or a saga: the event or command that has led to it. The cause decides which events a saga gets.
//!
//! Suppose a subscriber of `Placed` sends a command that begins a saga, and the customer pays before the saga runs. The
//! saga must still get `Paid`. So it gets the events since its cause, `Placed`, and not only those since its own start.
//!
//! - A **chain** is a sequence of subscribers, sends, calls and sagas, each of which leads to the next. All of them
//!   pass on the first cause.
//! - A **link** names events that the later sagas of a chain skip. Either these events have passed the chain on to a
//!   subscriber, or an earlier saga has received them.
//! - A **round** begins when a chain repeats itself, as with a command that sends itself each month. A saga gets an
//!   event from before its round only if no other saga of the chain has received that event.
//!
//! `docs/reference/saga-rules.md` has the rules as a program sees them.

use std::collections::BTreeMap;
use std::mem::{replace, take};
use std::sync::Arc;

use catga_core::{Fault, Offset, RecordedEvent, StreamName, payload_hash};
use catga_journal::Journal;
use prost::Message;

use super::chain::Chain;
use super::got_events::GotEvents;
use super::passed_cause::PassedCause;
use super::remote_cause::RemoteCause;

/// The most links that a cause carries forward, since each saga records the links of its cause.
///
/// The limit applies when a job passes links from the sagas that it has called to the next saga, and when a subscriber
/// passes links to its next round.
const LINKS_MAX: usize = 64;

/// Where a chain, or its current round, began. The sagas of the chain get the events from there on, however late they
/// begin.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Cause {
    /// The offset from which events count. If it is none, the next job of the chain sets it to the job's own offset.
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
    /// The links. A key is `EVENT STREAM`: the name of an event, a blank, and the name of a stream. Such events do not
    /// count up to the version in the value.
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
    /// Set if a named send of this round has replaced waiting sends: the cause of the first of those. A saga does not
    /// get the events since that older cause. It only reports that it has missed them.
    #[prost(message, optional, boxed, tag = "9")]
    pub(crate) replaced: Option<Box<Cause>>,
    /// Set if the chain has begun in another application or has passed through one, and no round has begun since.
    #[prost(message, optional, boxed, tag = "10")]
    pub(crate) remote: Option<Box<RemoteCause>>,
}

/// The facts about a delivered event from which the cause of the delivery is computed.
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
    /// Finds the cause of the events and sends that `subscriber` records when it handles `event`.
    ///
    /// If the event belongs to a chain, the subscriber continues that chain. If the chain has reached this subscriber
    /// before, a round begins at the event. Any other event begins a new chain.
    pub(crate) async fn of_delivery(
        journal: &dyn Journal,
        subscriber: &str,
        event: &DeliveredEvent,
    ) -> Result<Self, Fault> {
        let mut passed = PassedCause::read(journal, event.offset).await?;
        if let PassedCause::Chain(cause) = &mut passed {
            if let Some(remote) = &mut cause.remote {
                remote.enter(event.at_ms);
            }
            let is_repeated = !cause.add(&format!("subscriber {subscriber}"));
            // A subscriber that triggers itself could add links without end. At the limit it begins a new chain below.
            if !is_repeated || cause.links.len() < LINKS_MAX {
                if is_repeated {
                    cause.begin_again(Some(event.offset.0));
                }
                if is_repeated || cause.offset.is_none() {
                    // The version is not set, so that earlier events of other types in this stream still count. The
                    // link below leaves out only the events of the delivered type.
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
        let mut cause = Self { offset, stream, version: event.version, ..Self::default() };
        if let PassedCause::Unknown = passed {
            cause.remote =
                Box::pin(RemoteCause::of_copy(journal, event.offset)).await?.map(Box::new);
        }
        cause.add(&format!("subscriber {subscriber}"));
        Ok(cause)
    }

    /// The cause of work that a job of another application has led to.
    pub(crate) fn of_remote_job(remote: RemoteCause) -> Self {
        Self { remote: Some(Box::new(remote)), ..Self::default() }
    }

    /// Adds a command or a subscriber to the chain. Returns false if the chain has had that name before.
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

    /// Begins a round at `offset`. Without an offset, the round begins at the next job of the chain.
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

    /// Makes the later sagas of the chain skip the events that one saga has received.
    ///
    /// `got` has the version of the last received event for each `EVENT STREAM`. If that makes too many links, they are
    /// dropped and a round begins instead.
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

    /// Makes the later sagas of the chain skip the events that the sagas of other applications have `got`.
    ///
    /// If it is unknown which events those are, every event between the wall times `since_ms` and `now_ms` is in doubt.
    /// Only the events after `now_ms` then count.
    pub(crate) fn skip_remote(&mut self, got: &GotEvents, since_ms: u64, now_ms: u64) {
        if got.is_empty() {
            return;
        }
        let remote = self.remote.get_or_insert_default();
        remote.got.add(got);
        if take(&mut remote.got.is_unknown) {
            remote.begin_round(since_ms, now_ms + 1);
            // An offset in this journal would let the events in doubt count after all.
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

    /// The earliest offset from which events may matter: the start of the first round if a later round has begun, or
    /// else the cause of a replaced send, or else the start of the chain.
    pub(super) fn earliest(&self) -> Option<u64> {
        let of_replaced = self.replaced.as_ref().and_then(|replaced| replaced.offset);
        self.first_offset.or(of_replaced).or(self.offset)
    }

    /// True after a new round or a replaced send. A saga then does not simply get all events since the
    /// [`earliest`](Self::earliest) offset.
    pub(super) fn is_round(&self) -> bool {
        self.first_offset.is_some() || self.replaced.is_some()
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

    /// The hashes of the names in the chain, to be passed to another application. Empty unless an event has begun the
    /// chain.
    pub(super) fn passed_names(&self) -> &[u32] {
        if self.is_event() { &self.commands } else { &[] }
    }

    /// The version of `stream` after which the awaited events count. `names` has an `EVENT STREAM` for each awaited
    /// type.
    ///
    /// The event that began the chain does not count, and neither do the linked events.
    pub(crate) fn version_in(&self, stream: &str, names: &[String]) -> u64 {
        let linked = names.iter().filter_map(|name| self.links.get(name).copied());
        let of_first_event = if self.stream == stream { self.version } else { 0 };
        linked.fold(of_first_event, u64::max)
    }

    /// The offset, and the version of `stream`, from which the saga of the replaced send would have counted events.
    ///
    /// The parameters are those of [`version_in`](Self::version_in). Returns none if no send was replaced.
    pub(crate) fn start_of_replaced(&self, stream: &str, names: &[String]) -> Option<(u64, u64)> {
        let replaced = self.replaced.as_ref()?;
        let offset = replaced.offset?;
        let linked = names.iter().filter_map(|name| self.links.get(name).copied());
        let version = linked.fold(replaced.version_in(stream, names), u64::max);
        Some((offset, version))
    }
}
