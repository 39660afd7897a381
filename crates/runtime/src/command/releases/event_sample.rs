//! Samples the recorded events of some types, and compares their streams and tags with those that this build would
//! give them. [`moved_events`](super::moved_events) turns the differences into findings.
//!
//! The sample has the oldest events of these types. The later history is divided into *stretches*, and the sample also
//! has the newest events of each stretch.
//!
//! A stream name such as `order/17` consists of a *category* (`order`) and a *key* (`17`). Either may have changed.
//!
//! After such a change, a reader may miss events: the load of an aggregate, for example, looks in the wrong stream.
//! These readers build the sample as they go, without a background task. So the finding appears with the first loads,
//! much sooner than after a complete pass over a long history.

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

/// How many events one read returns at most. A stretch is sampled until it has given this many events.
pub(super) const PAGE: usize = 256;

/// The history after the oldest events is divided into at most this many stretches.
const STRETCHES_MAX: u64 = 16;

/// At most this many pages are read from each of those stretches.
const READS_MAX: usize = 32;

/// How long one reader works on the sample. The next reader continues where this one has stopped.
const SEARCH_MAX: Duration = Duration::from_millis(50);

/// The sample of one event type, or of the event types of one aggregate.
#[derive(Debug)]
pub(super) struct EventSample {
    pub(super) shapes: Vec<EventShape>,
    /// The stretches that are left to read, as a stack. The reader that works on the sample holds this lock.
    stretches: tokio::sync::Mutex<Vec<Stretch>>,
    /// What has been found so far. Readers take a clone of the `Arc`, so that they hold no lock across an await.
    differences: Mutex<Arc<Differences>>,
    /// True once the sample is complete, and has shown no other category or key.
    is_in_place: AtomicBool,
}

/// How the sampled events differ from what this build would record.
#[derive(Clone, Debug, Default)]
pub(super) struct Differences {
    /// The categories other than the current one: those of sampled events, and those that the types declare as past.
    /// They are escaped as in the name of a stream.
    pub(super) categories: BTreeSet<String>,
    /// The events that this build would record under another key. Maps the stream that this build would choose to the
    /// newest such event, without its payload.
    pub(super) rekeyed: HashMap<StreamName, RecordedEvent>,
    /// One *stranded* event: an event that loads miss because it was recorded under a former key. Its stream had not
    /// ended when the event was found.
    pub(super) stranded: Option<RecordedEvent>,
    pub(super) missing_tags: Vec<MissingTag>,
}

/// A tag that this build would give an event, and that the recorded event lacks.
#[derive(Clone, Debug)]
pub(super) struct MissingTag {
    pub(super) tag: Tag,
    /// The event, without its payload.
    pub(super) event: RecordedEvent,
}

/// A part of the history, and how far it has been read.
///
/// The first stretch is read forwards from the beginning of the history, until it has found the oldest events of the
/// sampled types. Each later stretch is read backwards from its end.
#[derive(Debug, Default)]
struct Stretch {
    scan: EventScan,
    /// The offset just before the stretch.
    after: Offset,
    /// The number of pages that have been read.
    reads: usize,
    /// The number of events of the sampled types that have been found.
    events_found: usize,
}

impl Stretch {
    /// True if nothing more may be read from this stretch. `end` is the last offset that the sample covers.
    fn is_exhausted(&self, end: Offset) -> bool {
        if self.scan.is_back {
            self.scan.at <= self.after.next() || self.reads >= READS_MAX
        } else {
            self.scan.at >= end || self.events_found > 0
        }
    }

    /// Advances by one step. It skips offsets that are known to have no match for `search`, or else reads one page and
    /// returns the matching events.
    async fn read(
        &mut self,
        node: &NodeContext,
        search: &Search,
    ) -> Result<Vec<RecordedEvent>, Fault> {
        let skipped_to = if self.scan.is_back {
            node.journal.skip_before(self.scan.at, search)
        } else {
            node.journal.skip_after(self.scan.at, search)
        };
        // One call skips only a bounded distance, so the next step tries to skip again before it reads.
        if skipped_to != self.scan.at {
            self.scan.at = skipped_to;
            self.scan.index = None;
            return Ok(Vec::new());
        }

        self.reads += 1;
        let mut events = node.journal.scan(&mut self.scan, PAGE).await?;
        // A page may reach beyond the stretch, and may have events of other types.
        events.retain(|event| {
            event.meta.position.offset > self.after && search.names.contains(&event.name)
        });
        self.events_found += events.len();
        Ok(events)
    }

    /// Divides the history between this first stretch and `end` into stretches of equal width, oldest first.
    fn later_stretches(&self, end: Offset) -> Vec<Self> {
        let start = self.scan.at.0;
        let width = end.0.saturating_sub(start).div_ceil(STRETCHES_MAX).max(PAGE as u64);
        let stretch_after = |after: u64| {
            let mut scan = self.scan.clone();
            scan.is_back = true;
            scan.at = end.min(Offset(after + width)).next();
            scan.index = None;
            Self { scan, after: Offset(after), ..Self::default() }
        };
        let bounds = (0..STRETCHES_MAX).map(|number| start + number * width);
        bounds.filter(|after| *after < end.0).map(stretch_after).collect()
    }
}

impl EventSample {
    /// Creates the sample of the event types `shapes`. Nothing is read before the first [`search`](Self::search).
    pub(super) fn new(shapes: Vec<EventShape>) -> Self {
        let mut first = Stretch::default();
        // Filter by name only if there is a single type. `Filter::Names` takes one static list, so the names of several
        // types cannot be combined.
        if let [shape] = &shapes[..] {
            first.scan.filter = Filter::Names(shape.names);
        }

        let mut differences = Differences::default();
        for shape in &shapes {
            let current = shape.categories.first();
            let past = shape.categories.iter().filter(|category| Some(*category) != current);
            let escaped = past.map(|category| StreamName::new(category, "").category().to_owned());
            differences.categories.extend(escaped);
        }

        Self {
            is_in_place: AtomicBool::new(shapes.is_empty()),
            shapes,
            stretches: tokio::sync::Mutex::new(vec![first]),
            differences: Mutex::new(Arc::new(differences)),
        }
    }

    /// True if the sample is complete, and each of its events is in the stream that this build would choose.
    pub(super) fn is_in_place(&self) -> bool {
        self.is_in_place.load(Ordering::Relaxed)
    }

    /// Continues to sample the history up to `end`, and returns what has been found so far. If another reader is
    /// working on the sample, this call does not wait for it.
    pub(super) async fn search(&self, node: &NodeContext, end: Offset) -> Arc<Differences> {
        if let Ok(mut stretches) = self.stretches.try_lock()
            && !stretches.is_empty()
        {
            let end = end.min(node.journal.applied().get());
            // Ignore a failed read, so that a damaged part of the history does not hide what has been found. The next
            // reader tries again.
            _ = self.read_stretches(node, &mut stretches, end).await;
        }
        Arc::clone(&self.differences.lock())
    }

    /// Reads `stretches` until none is left, or until [`SEARCH_MAX`] has passed.
    async fn read_stretches(
        &self,
        node: &NodeContext,
        stretches: &mut Vec<Stretch>,
        end: Offset,
    ) -> Result<(), Fault> {
        let mut search = Search::default();
        let names = self.shapes.iter().flat_map(|shape| shape.names);
        search.names.extend(names.map(|name| Arc::from(*name)));
        let until = node.host.now() + SEARCH_MAX;

        while let Some(stretch) = stretches.last_mut() {
            // Once a stretch has given enough events, it is read further only to find a stranded event.
            let has_enough = stretch.events_found >= PAGE;
            if stretch.is_exhausted(end) || (has_enough && !self.seeks_stranded()) {
                if stretch.scan.is_back {
                    stretches.pop();
                } else {
                    *stretches = stretch.later_stretches(end);
                }
                continue;
            }
            // This reader has been delayed long enough. The sample stays incomplete, and the next reader continues.
            if node.host.now() >= until {
                return Ok(());
            }

            let events = stretch.read(node, &search).await?;
            if !has_enough {
                self.compare(&events);
            }
            if self.seeks_stranded() {
                self.find_stranded(node, events).await?;
            }
            // Let other tasks run between the reads. Do not yield after the read that ends the first stretch, since in
            // a short history that is the last read.
            if !stretch.is_exhausted(end) || stretch.scan.is_back {
                yield_now().await;
            }
        }

        let differences = self.differences.lock();
        let is_in_place = differences.rekeyed.is_empty() && differences.categories.is_empty();
        self.is_in_place.store(is_in_place, Ordering::Relaxed);
        Ok(())
    }

    /// True while the search for a stranded event goes on: keys have changed, but no event that loads miss has been
    /// found yet.
    ///
    /// Loads miss nothing in a stream that has ended, nor if the program also loads the former keys.
    fn seeks_stranded(&self) -> bool {
        let differences = self.differences.lock();
        !differences.rekeyed.is_empty()
            && differences.stranded.is_none()
            && !self.shapes.iter().all(loads_former_keys)
    }

    /// Stores the first of `events` that is stranded: it was recorded under a former key, and its stream has not ended.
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
                    && placement_of(shape, &event)
                        .is_some_and(|(expected, _)| expected.key() != recorded.key())
            });
            if is_missed && node.journal.record(&ended_key(recorded)).await?.is_none() {
                Arc::make_mut(&mut self.differences.lock()).stranded = Some(event);
                break;
            }
        }
        Ok(())
    }

    /// Notes each category, key and tag in which `events` differ from what this build would record.
    fn compare(&self, events: &[RecordedEvent]) {
        for shape in &self.shapes {
            for event in events {
                let Some((expected, tags)) = placement_of(shape, event) else { continue };
                let mut differences = self.differences.lock();
                let differences = Arc::make_mut(&mut differences);

                let recorded = &event.meta.stream;
                if recorded.category() != expected.category() {
                    differences.categories.insert(recorded.category().to_owned());
                }
                // Compare no key or tags if the type does not declare the event's category. The event may then be of
                // another type with the same name.
                if !event.is_in(shape.categories) {
                    continue;
                }

                let without_payload =
                    || RecordedEvent { payload: Default::default(), ..event.clone() };
                let is_older =
                    |known: &RecordedEvent| known.meta.position.offset < event.meta.position.offset;
                if recorded.key() != expected.key()
                    && differences.rekeyed.get(&expected).is_none_or(is_older)
                {
                    differences.rekeyed.insert(expected, without_payload());
                }

                let missing = tags.into_iter().filter(|tag| !event.tags.contains(tag));
                let missing = missing.map(|tag| MissingTag { tag, event: without_payload() });
                differences.missing_tags.extend(missing);
            }
        }
    }
}

/// True if the event type lists its current category as a past one too. That is how a program declares that its
/// handlers also load the streams of the former keys.
fn loads_former_keys(shape: &EventShape) -> bool {
    shape.categories.split_first().is_some_and(|(current, past)| past.contains(current))
}

/// The stream and the tags that the type `shape` would give `event`; `None` if the type cannot decode the event.
pub(super) fn placement_of(
    shape: &EventShape,
    event: &RecordedEvent,
) -> Option<(StreamName, Vec<Tag>)> {
    // A panic is ignored here, since the view or handler that reads the event reports it.
    catch_unwind(AssertUnwindSafe(|| (shape.place_of)(event))).ok()?
}
