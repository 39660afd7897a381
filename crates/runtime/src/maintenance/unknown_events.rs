//! Reports recorded events whose name their aggregate no longer knows, as after a rename without a past schema.
//!
//! Views read the history by name, so they would skip such events unseen. In goes the whole history up to the start of
//! the node. Out come the findings `event-unknown`, and a [`Bookmark`] from which the next start continues.

mod bookmark;

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use catga_core::sorted::VecSet;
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

const LOG_TARGET: &str = "catga_runtime::upkeep::unknown_events";

/// The number of events in one read.
const PAGE: usize = 256;

/// The reads that a start waits for, so that a short history has its findings at once.
const START_READS: usize = 16;

/// The number of reads between two bookmarks, each of which costs a sync.
const BOOKMARK_INTERVAL: u64 = 400;

/// The most findings. Further ones show once these are corrected.
const FOUND_MAX: usize = 16;

/// The most gaps: a failed read postpones such a share of the history.
const GAPS_MAX: u64 = 16;

/// The wait before the gaps are read again. It grows, since damage may last.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_hours(1));

struct Search {
    commands: Arc<Commands>,
    /// The offset up to which it has read.
    upto: Offset,
    end: Offset,
    /// The category and the name of each reported event.
    found: VecSet<(String, Arc<str>)>,
    /// The start and the end of each postponed part before `upto`, in order.
    gaps: Vec<(Offset, Offset)>,
    gap_length: u64,
}

/// Searches the beginning of the history, and returns the task that searches the rest, if there is one.
pub(crate) fn search(
    commands: Arc<Commands>,
    bookmarks: Option<NamedFiles>,
) -> BoxFuture<'static, Option<Task>> {
    Box::pin(async move {
        let types = commands.releases.name_collisions.get().filter(|it| it.has_aggregates())?;
        let end = commands.node.journal.applied().get();
        let mut search = Search {
            commands: commands.clone(),
            upto: Offset::ZERO,
            end,
            found: VecSet::new(),
            gaps: Vec::new(),
            gap_length: end.0.div_ceil(GAPS_MAX),
        };
        for _ in 0..START_READS {
            search.read_page(types).await;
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
    /// Blocks.
    async fn finish(mut self, bookmarks: Option<NamedFiles>) {
        let commands = self.commands.clone();
        let Some(types) = commands.releases.name_collisions.get() else { return };
        let host = &commands.node.host;
        let journal = &*commands.node.journal;
        // One executable may declare other types at each start.
        let bookmark = bookmarks.and_then(|files| {
            Some(Bookmark { files, reader: host.executable_hash()? ^ types.declared_hash() })
        });
        if let Some((offset, stored)) = bookmark.as_ref().and_then(Bookmark::read)
            && offset <= self.end
            && stamp(journal, offset).await == Some(stored)
        {
            self.upto = self.upto.max(offset);
            self.gaps.retain(|(_, end)| *end > offset);
        }
        self.read_to_end(types, bookmark.as_ref()).await;
        let mut retries = 0;
        while !self.gaps.is_empty() {
            host.sleep(RETRY.longest(retries)).await;
            retries += 1;
            for gap in mem::take(&mut self.gaps) {
                (self.upto, self.end) = gap;
                self.read_to_end(types, bookmark.as_ref()).await;
            }
        }
    }

    async fn read_to_end(&mut self, types: &NameCollisions, bookmark: Option<&Bookmark>) {
        let mut reads = 0_u64;
        while self.upto < self.end {
            self.read_page(types).await;
            reads += 1;
            // The next start must find the same events again, and read what this one has postponed.
            let is_clean = self.found.is_empty() && self.gaps.is_empty();
            if is_clean
                && reads.is_multiple_of(BOOKMARK_INTERVAL)
                && let Some(bookmark) = bookmark
                && let Some(stamp) = stamp(&*self.commands.node.journal, self.upto).await
                && let Err(error) = bookmark.write(self.upto, stamp).await
            {
                tracing::debug!(target: LOG_TARGET, %error, "cannot store how far the history is searched");
            }
            yield_now().await;
        }
    }

    async fn read_page(&mut self, types: &NameCollisions) {
        let node = &self.commands.node;
        let page = match node.journal.page(self.upto, &Filter::All, PAGE).await {
            Ok(page) => page,
            // Damage has a finding of its own, and must not hide the later events.
            Err(fault) => {
                tracing::warn!(target: LOG_TARGET, %fault, at = %self.upto, "cannot search this part of the history for unknown events; trying again later");
                let gap_end = self.end.min(Offset(self.upto.0 + self.gap_length));
                self.gaps.push((self.upto, gap_end));
                self.upto = gap_end;
                return;
            }
        };
        self.upto = page.upto.max(self.upto.next());
        for event in page.events.iter().filter(|event| types.is_unknown(event)) {
            let stream = &event.meta.stream;
            // A program knows only some events of another application.
            if node.copied.check_own(stream).is_ok()
                && self.found.len() < FOUND_MAX
                && self.found.insert((stream.category().to_owned(), Arc::clone(&event.name)))
            {
                node.findings.warn(finding(event));
            }
        }
    }
}

fn finding(event: &RecordedEvent) -> Finding {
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
