//! Searches the history for events whose name their aggregate no longer knows, and reports them as `event-unknown`.
//!
//! For example, a release renames the event `OrderPlaced` to `OrderCreated`, and declares no past schema with the old
//! name. Views read the history by the names of events, so they would skip the old events without any error.
//!
//! The search covers all events that were recorded before this node started. The node's start waits for the first
//! pages, and a background task reads the rest. A part that cannot be read becomes a [`Gap`], which the task tries
//! again later.
//!
//! - [`bookmark`]: stores how far the search has come, so that the next start of the same executable continues there.

mod bookmark;

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use catga_core::{Offset, RecordedEvent};
use catga_host::{Backoff, BoxFuture, Task};
use catga_journal::Filter;

use self::bookmark::Bookmark;
use crate::base::named_files::NamedFiles;
use crate::base::race::yield_now;
use crate::base::stamp::stamp;
use crate::command::Commands;
use crate::command::releases::NameCollisions;
use crate::{Finding, FindingCode};

/// The number of events in one read.
const PAGE: usize = 256;

/// A starting node waits for this many reads. A short history is thus searched completely before the start returns.
const START_READS: usize = 16;

/// The number of reads between two writes of the bookmark. Each write costs a sync.
const BOOKMARK_INTERVAL: u64 = 400;

/// One search raises at most this many findings. Further unknown events are reported once these have been corrected.
const FINDINGS_MAX: usize = 16;

/// After a failed read, the search skips `1 / GAPS_MAX` of the history, and returns to that gap later. So the first
/// pass leaves at most this many gaps.
const GAPS_MAX: u64 = 16;

/// The wait before the gaps are read again. It grows with each attempt, since damage may last for a long time.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_hours(1));

/// The state of the search.
struct Search {
    commands: Arc<Commands>,
    /// The offset up to which the search has read.
    upto: Offset,
    /// The offset at which the current read ends: at first the end of the history, and later the end of a gap.
    end: Offset,
    /// The events that have a finding already.
    reported: BTreeSet<UnknownEvent>,
    /// The parts of the history that were skipped after failed reads, in the order of their offsets.
    gaps: Vec<Gap>,
    /// How many offsets the search skips after a failed read.
    gap_length: u64,
}

/// The name of an unknown event, and the category of the streams that have it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct UnknownEvent {
    category: String,
    name: Arc<str>,
}

/// The offsets `(after, upto]`, which the search has skipped because a read failed.
struct Gap {
    after: Offset,
    upto: Offset,
}

/// Searches the beginning of the history, and returns the task that searches the rest. Returns `None` if nothing is
/// left, or if the program has no aggregates.
///
/// `bookmarks` is the directory for the [`Bookmark`]. Without one, each start searches the whole history.
pub(crate) fn search(
    commands: Arc<Commands>,
    bookmarks: Option<NamedFiles>,
) -> BoxFuture<'static, Option<Task>> {
    Box::pin(async move {
        let event_types = commands.releases.name_collisions.get()?;
        if !event_types.has_aggregates() {
            return None;
        }
        let end = commands.node.journal.applied().get();
        let mut search = Search {
            commands: commands.clone(),
            upto: Offset::ZERO,
            end,
            reported: BTreeSet::new(),
            gaps: Vec::new(),
            gap_length: end.0.div_ceil(GAPS_MAX),
        };

        for _ in 0..START_READS {
            search.read_page(event_types).await;
            if search.upto >= search.end {
                break;
            }
        }
        if search.upto >= end && search.gaps.is_empty() {
            return None;
        }

        Some(commands.node.host.spawn_behind("unknown-events", Box::pin(search.finish(bookmarks))))
    })
}

impl Search {
    /// Searches the rest of the history, and then the gaps until none is left. This needs a thread of its own, since
    /// reading and writing the bookmark blocks.
    async fn finish(mut self, bookmarks: Option<NamedFiles>) {
        let commands = self.commands.clone();
        let Some(event_types) = commands.releases.name_collisions.get() else { return };
        let host = &commands.node.host;
        let journal = &*commands.node.journal;

        let bookmark = bookmarks.and_then(|files| {
            // The hash of the executable is not enough, since one executable may declare other types at each start.
            let program_hash = host.executable_hash()? ^ event_types.declared_hash();
            Some(Bookmark { files, program_hash })
        });
        // Continue from the bookmark only if the journal still has the history that was searched; after a restore it
        // may not. The bookmark's *stamp*, a hash that identifies the last searched effect, must match the journal's.
        if let Some((searched_upto, stored_stamp)) = bookmark.as_ref().and_then(Bookmark::read)
            && searched_upto <= self.end
            && stamp(journal, searched_upto).await == Some(stored_stamp)
        {
            self.upto = self.upto.max(searched_upto);
            self.gaps.retain(|gap| gap.upto > searched_upto);
        }
        self.read_to_end(event_types, bookmark.as_ref()).await;

        let mut retries = 0;
        while !self.gaps.is_empty() {
            host.sleep(RETRY.longest(retries)).await;
            retries += 1;
            // A read that fails again adds a new gap, for the next attempt.
            for gap in mem::take(&mut self.gaps) {
                self.upto = gap.after;
                self.end = gap.upto;
                self.read_to_end(event_types, bookmark.as_ref()).await;
            }
        }
    }

    /// Reads from `upto` to `end`, and moves the bookmark forward from time to time.
    async fn read_to_end(&mut self, event_types: &NameCollisions, bookmark: Option<&Bookmark>) {
        let mut reads = 0_u64;
        while self.upto < self.end {
            self.read_page(event_types).await;
            reads += 1;

            // The bookmark never passes an unknown event or a gap. The next start must report that event again, and
            // must read that gap.
            let is_clean = self.reported.is_empty() && self.gaps.is_empty();
            if is_clean
                && reads.is_multiple_of(BOOKMARK_INTERVAL)
                && let Some(bookmark) = bookmark
                && let Some(stamp) = stamp(&*self.commands.node.journal, self.upto).await
                && let Err(error) = bookmark.write(self.upto, stamp).await
            {
                tracing::debug!(%error, "cannot store how far the history is searched");
            }
            yield_now().await;
        }
    }

    /// Reads the page after `upto`, and reports its unknown events. If the read fails, this skips ahead, and notes the
    /// skipped offsets as a [`Gap`].
    async fn read_page(&mut self, event_types: &NameCollisions) {
        let node = &self.commands.node;
        let page = match node.journal.page(self.upto, &Filter::All, PAGE).await {
            Ok(page) => page,
            // Raise no finding, since a damaged history file is reported elsewhere. Continue after the gap, so that the
            // damage hides no later event.
            Err(fault) => {
                tracing::warn!(%fault, at = %self.upto, "cannot search this part of the history for unknown events; trying again later");
                let gap_end = self.end.min(Offset(self.upto.0 + self.gap_length));
                self.gaps.push(Gap { after: self.upto, upto: gap_end });
                self.upto = gap_end;
                return;
            }
        };
        // Each read advances by at least one offset, so that the search always ends.
        self.upto = page.upto.max(self.upto.next());

        for event in page.events.iter().filter(|event| event_types.is_unknown(event)) {
            let stream = &event.meta.stream;
            // In a stream that is copied from another application, unknown events are normal: a program declares only
            // the events that it needs.
            let is_own_stream = node.copied.source_of(stream.category()).is_none();
            if !is_own_stream || self.reported.len() >= FINDINGS_MAX {
                continue;
            }
            let category = stream.category().to_owned();
            let is_first_of_its_kind =
                self.reported.insert(UnknownEvent { category, name: Arc::clone(&event.name) });
            if is_first_of_its_kind {
                node.findings.warn(finding_for(event));
            }
        }
    }
}

/// The finding for the unknown `event`. It stands for all events with that name in streams of that category.
fn finding_for(event: &RecordedEvent) -> Finding {
    let name = &event.name;
    let category = event.meta.stream.category();
    let message = format!(
        "the streams `{category}` have the event `{name}` version {}, such as at {}, and their aggregate does not \
         fold it, so views skip it and loads fail; if it was renamed, declare a past schema with that name; \
         otherwise restore its type and its fold",
        event.schema, event.meta.position
    );
    FindingCode::EventUnknown.finding(message).with("event", name).with("category", category)
}
