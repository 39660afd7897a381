use std::collections::BTreeMap;
use std::mem::{replace, take};
use std::sync::Arc;

use catga_core::{Fault, Offset, RecordedEvent, StreamName, payload_hash};
use catga_journal::Journal;
use prost::Message;

use super::{GotEvents, PassedCause, RemoteCause};

/// The most links that a job passes from the sagas that it has called to the next one, which records them, and
/// that a subscriber passes to its next round.
const LINKS_MAX: usize = 64;

/// Where a chain of subscribers, sends and sagas began. Its sagas get the events from there on, however late they begin.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Cause {
    /// The offset from which events count; none until the first job of the chain knows its own.
    #[prost(uint64, optional, tag = "1")]
    pub(crate) offset: Option<u64>,
    /// The stream of the event that began the chain, if one did.
    #[prost(string, tag = "2")]
    stream: String,
    #[prost(uint64, tag = "3")]
    version: u64,
    /// The hashes of the names of the commands and subscribers in the chain.
    #[prost(fixed32, repeated, tag = "4")]
    commands: Vec<u32>,
    /// The versions of the later events that have passed the chain on, by `EVENT STREAM`.
    #[prost(btree_map = "string, uint64", tag = "5")]
    links: BTreeMap<String, u64>,
    /// The offset, stream and version at which the chain began, if it has [begun again](Self::begin_again).
    #[prost(uint64, optional, tag = "6")]
    first_offset: Option<u64>,
    #[prost(string, tag = "7")]
    first_stream: String,
    #[prost(uint64, tag = "8")]
    first_version: u64,
    /// The cause of the first send that a named send of this round has replaced. Its events are only reported.
    #[prost(message, optional, boxed, tag = "9")]
    pub(crate) replaced: Option<Box<Cause>>,
    /// Set if the chain has begun in another application or has passed through one, and no round has begun since.
    #[prost(message, optional, boxed, tag = "10")]
    pub(crate) remote: Option<Box<RemoteCause>>,
}

/// What the cause of a delivery takes from its event.
#[derive(Clone)]
pub(crate) struct DeliveredEvent {
    name: Arc<str>,
    stream: StreamName,
    version: u64,
    offset: Offset,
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

/// The first cause of a chain, which all its rounds have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Chain {
    pub(crate) offset: u64,
    /// The hash of the stream, and the version.
    event: (u64, u64),
    command: u32,
}

impl Chain {
    /// Stands for the sagas of a series in claims and receipts.
    pub(crate) const fn of_series(series: u64) -> Self {
        Self { offset: 0, event: (0, series), command: 0 }
    }

    /// Its name in the keys of records.
    pub(crate) fn key(self) -> String {
        format!("{:x}.{:x}.{:x}.{:x}", self.offset, self.event.0, self.event.1, self.command)
    }

    /// The version of the event that began the chain, if that is in `stream`.
    pub(crate) fn version_in(self, stream: &str) -> u64 {
        if self.event.0 == payload_hash(stream.as_bytes()) { self.event.1 } else { 0 }
    }
}

impl Cause {
    /// The cause of what `subscriber` records for `event`. That is the event, unless it belongs to a chain. If that
    /// has come to this subscriber before, a round begins at the event.
    pub(crate) async fn of_delivery(
        journal: &dyn Journal,
        subscriber: &str,
        event: &DeliveredEvent,
    ) -> Result<Self, Fault> {
        let mut passed = PassedCause::read(journal, event.offset).await?;
        if let PassedCause::Chain(cause) = &mut passed {
            cause.remote.iter_mut().for_each(|it| it.enter(event.at_ms));
            let is_new = cause.add(&format!("subscriber {subscriber}"));
            if is_new || cause.links.len() < LINKS_MAX {
                if !is_new {
                    cause.begin_again(Some(event.offset.0));
                }
                if !is_new || cause.offset.is_none() {
                    // Without its version: earlier events of other types in this stream count.
                    (cause.offset, cause.stream) = (Some(event.offset.0), event.stream.to_string());
                }
                cause.links.insert(format!("{} {}", event.name, event.stream), event.version);
                return Ok(take(cause));
            }
        }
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

    /// Leaves out the events that a saga has got: for each `EVENT STREAM`, those up to a version.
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

    /// The chain of a saga of `command` that has this cause, and counts events from `offset`.
    pub(crate) fn chain(&self, command: &str, offset: u64) -> Chain {
        let (offset, stream, version) = match self.first_offset {
            Some(first) => (first, &self.first_stream, self.first_version),
            None => (offset, &self.stream, self.version),
        };
        let command =
            self.commands.first().copied().unwrap_or(payload_hash(command.as_bytes()) as u32);
        Chain { offset, event: (payload_hash(stream.as_bytes()), version), command }
    }

    pub(crate) fn of_remote_job(remote: RemoteCause) -> Self {
        Self { remote: Some(Box::new(remote)), ..Self::default() }
    }

    /// The offset at which the chain began, or the send that this one has replaced.
    pub(super) fn earliest(&self) -> Option<u64> {
        let replaced = self.replaced.as_ref().and_then(|it| it.offset);
        self.first_offset.or(replaced).or(self.offset)
    }

    /// True if its sagas do not simply get the events since its [`earliest`](Self::earliest) offset.
    pub(super) fn is_round(&self) -> bool {
        self.first_offset.is_some() || self.replaced.is_some()
    }

    /// The version up to which it leaves events out, for each `EVENT STREAM`.
    pub(super) fn linked(&self) -> Vec<(String, u64)> {
        self.links.clone().into_iter().collect()
    }

    /// The events that it leaves out because sagas have got them.
    pub(crate) async fn got(&self, journal: &dyn Journal) -> Result<GotEvents, Fault> {
        let mut got = GotEvents::of(journal, self.linked()).await?;
        self.remote.iter().for_each(|it| got.add(&it.got));
        Ok(got)
    }

    /// Leaves out the events that sagas of other applications have `got`. If those are unknown, the events between the
    /// two wall times are in doubt.
    pub(crate) fn skip_remote(&mut self, got: &GotEvents, (since_ms, now_ms): (u64, u64)) {
        if got.is_empty() {
            return;
        }
        let remote = self.remote.get_or_insert_default();
        remote.got.add(got);
        if take(&mut remote.got.is_unknown) {
            remote.begin_round(since_ms, now_ms + 1);
            (self.offset, self.first_offset, self.replaced) = (None, None, None);
        }
    }

    pub(super) fn is_begun_by(&self, event: &RecordedEvent) -> bool {
        event.meta.stream.as_str() == self.stream && event.meta.version <= self.version
    }

    /// True if an event has begun the chain.
    pub(crate) fn is_event(&self) -> bool {
        !self.stream.is_empty() || self.remote.as_ref().is_some_and(|it| it.is_passed_on())
    }

    /// The hashes of the names in the chain, if an event has begun it.
    pub(super) fn passed_names(&self) -> &[u32] {
        if self.is_event() { &self.commands } else { &[] }
    }

    /// The version of `stream` after which events count. `names` has their `EVENT STREAM`. The events that began the
    /// chain or passed it on do not count.
    pub(crate) fn version_in(&self, stream: &str, names: &[String]) -> u64 {
        let links = names.iter().filter_map(|name| self.links.get(name).copied());
        links.chain((self.stream == stream).then_some(self.version)).max().unwrap_or_default()
    }

    /// The offset and the version from which the replaced send would have counted events, as in
    /// [`version_in`](Self::version_in).
    pub(crate) fn start_of_replaced(&self, stream: &str, names: &[String]) -> Option<(u64, u64)> {
        let replaced = self.replaced.as_ref()?;
        let links = names.iter().filter_map(|name| self.links.get(name).copied());
        Some((replaced.offset?, links.fold(replaced.version_in(stream, names), u64::max)))
    }

    /// Adds a command to the chain. Returns false if the chain has had it before.
    pub(crate) fn add(&mut self, command: &str) -> bool {
        let hash = payload_hash(command.as_bytes()) as u32;
        let is_new = !self.commands.contains(&hash);
        self.commands.extend(is_new.then_some(hash));
        self.remote.iter_mut().for_each(|it| it.note_name(hash));
        is_new
    }

    /// Begins a round at `offset`, or at the next job. Its sagas get an earlier event only if no other saga of the
    /// chain has got it.
    pub(crate) fn begin_again(&mut self, offset: Option<u64>) {
        (self.replaced, self.remote) = (None, None);
        let former =
            (replace(&mut self.offset, offset), take(&mut self.stream), take(&mut self.version));
        if self.first_offset.is_none() {
            (self.first_offset, self.first_stream, self.first_version) = former;
        }
    }
}
