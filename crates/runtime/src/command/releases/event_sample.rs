//! Samples the recorded events of some types, and compares them with the streams and tags that this build would give them.
//!
//! The sample has the oldest events, and the newest ones of each stretch of the later history.
//!
//! It is a sample because the readers that would miss an event take it, so the first loads of an aggregate raise the
//! finding. A pass over a long history would report the same change much later.

use std::collections::{BTreeSet, HashMap};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_core::{EventShape, Fault, Offset, RecordedEvent, StreamName, Tag};
use catga_journal::{EventScan, Filter, Search};
use parking_lot::Mutex;

use crate::base::context::NodeContext;
use crate::base::race::yield_now;
use crate::command::streams::boundaries::ended_key;

/// The number of events in one read, and in the sample of one stretch.
pub(super) const PAGE: usize = 256;

/// The most stretches after the oldest events.
const STRETCHES_MAX: u64 = 16;

/// The most reads in each of them.
const READS_MAX: usize = 32;

/// How long one reader searches. The next one continues.
const SEARCH_MAX: Duration = Duration::from_millis(50);

/// The sample of one type, or of the types of one aggregate.
#[derive(Debug)]
pub(super) struct EventSample {
    pub(super) shapes: Vec<EventShape>,
    /// What is left to read, the next one last.
    stretches: tokio::sync::Mutex<Vec<Stretch>>,
    changes: Mutex<Arc<Changes>>,
    is_in_place: AtomicBool,
}

/// What this build would record otherwise.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    /// The other categories that have such events or are declared as past ones, escaped.
    pub(super) categories: BTreeSet<String>,
    /// The newest event that would get another key, without its payload, by the stream that it would get.
    pub(super) rekeyed: HashMap<StreamName, RecordedEvent>,
    /// An event under a former key that loads miss. Its stream had not ended.
    pub(super) stranded: Option<RecordedEvent>,
    /// Each missing tag, and its event without the payload.
    pub(super) untagged: Vec<(Tag, RecordedEvent)>,
}

/// A part of the history. The first is read forwards up to the oldest events, the others backwards.
#[derive(Debug, Default)]
struct Stretch {
    scan: EventScan,
    /// The offset before the stretch.
    after: Offset,
    reads: usize,
    events: usize,
}

impl Stretch {
    fn is_exhausted(&self, end: Offset) -> bool {
        match self.scan.is_back {
            true => self.scan.at <= self.after.next() || self.reads >= READS_MAX,
            false => self.scan.at >= end || self.events > 0,
        }
    }

    async fn read(
        &mut self,
        node: &NodeContext,
        search: &Search,
    ) -> Result<Vec<RecordedEvent>, Fault> {
        let skipped = match self.scan.is_back {
            true => node.journal.skip_before(self.scan.at, search),
            false => node.journal.skip_after(self.scan.at, search),
        };
        if skipped != self.scan.at {
            (self.scan.at, self.scan.index) = (skipped, None);
            return Ok(Vec::new());
        }
        self.reads += 1;
        let mut events = node.journal.scan(&mut self.scan, PAGE).await?;
        events.retain(|it| it.meta.position.offset > self.after && search.names.contains(&it.name));
        self.events += events.len();
        Ok(events)
    }

    /// Divides the history between the first stretch and `end`.
    fn rest(&self, end: Offset) -> Vec<Self> {
        let width = end.0.saturating_sub(self.scan.at.0).div_ceil(STRETCHES_MAX).max(PAGE as u64);
        let bounds = (0..STRETCHES_MAX).map(|it| self.scan.at.0 + it * width);
        let stretch = |after: u64| {
            let mut scan = self.scan.clone();
            (scan.is_back, scan.at, scan.index) =
                (true, end.min(Offset(after + width)).next(), None);
            Self { scan, after: Offset(after), ..Self::default() }
        };
        bounds.filter(|it| *it < end.0).map(stretch).collect()
    }
}

impl EventSample {
    pub(super) fn new(shapes: Vec<EventShape>) -> Self {
        let mut first = Stretch::default();
        let mut changes = Changes::default();
        if let [shape] = &shapes[..] {
            first.scan.filter = Filter::Names(shape.names);
        }
        for shape in &shapes {
            let past = shape.categories.iter().filter(|it| Some(*it) != shape.categories.first());
            changes.categories.extend(past.map(|it| StreamName::new(it, "").category().to_owned()));
        }
        Self {
            is_in_place: AtomicBool::new(shapes.is_empty()),
            shapes,
            stretches: vec![first].into(),
            changes: Mutex::new(Arc::new(changes)),
        }
    }

    /// True if the sample is complete, and all its events are in their streams.
    pub(super) fn is_in_place(&self) -> bool {
        self.is_in_place.load(Ordering::Relaxed)
    }

    /// Continues the search up to `end`, unless another reader does. Returns what has been found so far.
    pub(super) async fn search(&self, node: &NodeContext, end: Offset) -> Arc<Changes> {
        if let Some(mut stretches) = self.stretches.try_lock().ok().filter(|it| !it.is_empty()) {
            // Damage must not hide what has been found. The next reader tries again.
            _ = self.read(node, &mut stretches, end.min(node.journal.applied().get())).await;
        }
        Arc::clone(&self.changes.lock())
    }

    async fn read(
        &self,
        node: &NodeContext,
        stretches: &mut Vec<Stretch>,
        end: Offset,
    ) -> Result<(), Fault> {
        let mut search = Search::default();
        search.names.extend(self.shapes.iter().flat_map(|it| it.names).map(|it| Arc::from(*it)));
        let until = node.host.now() + SEARCH_MAX;
        while let Some(stretch) = stretches.last_mut() {
            let is_sampled = stretch.events >= PAGE;
            if stretch.is_exhausted(end) || (is_sampled && !self.seeks_open_stream()) {
                match stretch.scan.is_back {
                    true => _ = stretches.pop(),
                    false => *stretches = stretch.rest(end),
                }
                continue;
            } else if node.host.now() >= until {
                return Ok(());
            }
            let events = stretch.read(node, &search).await?;
            if !is_sampled {
                self.compare(&events);
            }
            if self.seeks_open_stream() {
                self.find_stranded(node, events).await?;
            }
            if !stretch.is_exhausted(end) || stretch.scan.is_back {
                yield_now().await;
            }
        }
        let changes = self.changes.lock();
        let is_in_place = changes.rekeyed.is_empty() && changes.categories.is_empty();
        self.is_in_place.store(is_in_place, Ordering::Relaxed);
        Ok(())
    }

    /// True if a key has changed, so far only in streams that have ended. No load misses those.
    fn seeks_open_stream(&self) -> bool {
        let changes = self.changes.lock();
        !changes.rekeyed.is_empty()
            && changes.stranded.is_none()
            && !self.shapes.iter().all(loads_former_keys)
    }

    async fn find_stranded(
        &self,
        node: &NodeContext,
        events: Vec<RecordedEvent>,
    ) -> Result<(), Fault> {
        for event in events {
            let recorded = &event.meta.stream;
            let is_missed = self.shapes.iter().any(|shape| {
                !loads_former_keys(shape)
                    && event.is_in(shape.categories)
                    && place_of(shape, &event).is_some_and(|(it, _)| it.key() != recorded.key())
            });
            if is_missed && node.journal.record(&ended_key(recorded)).await?.is_none() {
                Arc::make_mut(&mut self.changes.lock()).stranded = Some(event);
                break;
            }
        }
        Ok(())
    }

    fn compare(&self, events: &[RecordedEvent]) {
        for shape in &self.shapes {
            for event in events {
                let Some((stream, tags)) = place_of(shape, event) else { continue };
                let mut changes = self.changes.lock();
                let changes = Arc::make_mut(&mut changes);
                let recorded = &event.meta.stream;
                if recorded.category() != stream.category() {
                    changes.categories.insert(recorded.category().to_owned());
                }
                if !event.is_in(shape.categories) {
                    continue;
                }
                let bare = || RecordedEvent { payload: Default::default(), ..event.clone() };
                let is_older =
                    |it: &RecordedEvent| it.meta.position.offset < event.meta.position.offset;
                if recorded.key() != stream.key()
                    && changes.rekeyed.get(&stream).is_none_or(is_older)
                {
                    changes.rekeyed.insert(stream, bare());
                }
                let missing = tags.into_iter().filter(|tag| !event.tags.contains(tag));
                changes.untagged.extend(missing.map(|tag| (tag, bare())));
            }
        }
    }
}

/// With its own category as a past one, an aggregate also loads the streams of the former keys.
fn loads_former_keys(shape: &EventShape) -> bool {
    shape.categories.split_first().is_some_and(|(own, past)| past.contains(own))
}

/// The stream and the tags that `shape` would give `event`; none if it does not decode it.
pub(super) fn place_of(
    shape: &EventShape,
    event: &RecordedEvent,
) -> Option<(StreamName, Vec<Tag>)> {
    // The reader of the event reports a panic.
    catch_unwind(AssertUnwindSafe(|| (shape.place_of)(event))).ok()?
}
