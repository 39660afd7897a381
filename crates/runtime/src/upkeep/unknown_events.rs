//! Reports recorded events whose name their aggregate no longer knows, as after a rename without a past schema.
//!
//! Views read the history by name, so they would skip such events unseen. In goes the whole history up to the start of
//! the node. Out come the findings `event-unknown`, and a [`Bookmark`] from which the next start continues.

mod bookmark;

use std::sync::Arc;

use catga_core::sorted::VecSet;
use catga_core::{Offset, RecordedEvent};
use catga_host::{BoxFuture, Task};
use catga_journal::Filter;

use self::bookmark::Bookmark;
use crate::base::named_files::NamedFiles;
use crate::base::race::yield_now;
use crate::base::stamp::stamp;
use crate::command::Commands;
use crate::command::releases::Namesakes;
use crate::{Finding, FindingCode};

/// The number of events in one read.
const PAGE: usize = 256;

/// The reads that a start waits for, so that a short history has its findings at once.
const START_READS: usize = 16;

/// The number of effects between two bookmarks, each of which costs a sync.
const BOOKMARK_INTERVAL: u64 = 100_000;

/// The most findings. Further ones show once these are corrected.
const FOUND_MAX: usize = 16;

/// The most reads that fail: each skips such a share of the history.
const FAILURES_MAX: u64 = 16;

struct Search {
    commands: Arc<Commands>,
    /// The offset up to which it has read.
    upto: Offset,
    end: Offset,
    /// The category and the name of each reported event.
    found: VecSet<(String, Arc<str>)>,
    has_skipped: bool,
}

/// Searches the beginning of the history, and returns the task that searches the rest, if there is one.
pub(crate) fn search(
    commands: Arc<Commands>,
    bookmarks: Option<NamedFiles>,
) -> BoxFuture<'static, Option<Task>> {
    Box::pin(async move {
        let types = commands.releases.namesakes.get().filter(|it| it.has_aggregates())?;
        let mut search = Search {
            commands: commands.clone(),
            upto: Offset::ZERO,
            end: commands.node.journal.applied().get(),
            found: VecSet::new(),
            has_skipped: false,
        };
        for _ in 0..START_READS {
            search.read_page(types).await;
            if search.upto >= search.end {
                return None;
            }
        }
        Some(commands.node.host.spawn_behind("unknown-events", Box::pin(search.finish(bookmarks))))
    })
}

impl Search {
    /// Blocks.
    async fn finish(mut self, bookmarks: Option<NamedFiles>) {
        let commands = self.commands.clone();
        let Some(types) = commands.releases.namesakes.get() else { return };
        let (host, journal) = (&commands.node.host, &*commands.node.journal);
        // One executable may declare other types at each start.
        let bookmark = bookmarks.and_then(|files| {
            Some(Bookmark { files, reader: host.executable_hash()? ^ types.declared_hash() })
        });
        if let Some((offset, stored)) = bookmark.as_ref().and_then(Bookmark::read)
            && offset <= self.end
            && stamp(journal, offset).await == Some(stored)
        {
            self.upto = self.upto.max(offset);
        }
        let mut marked = self.upto;
        while self.upto < self.end {
            self.read_page(types).await;
            // The next start must find the same events again, and read what this one has skipped.
            let is_clean = self.found.is_empty() && !self.has_skipped;
            if is_clean
                && self.upto.0 - marked.0 >= BOOKMARK_INTERVAL
                && let Some(bookmark) = &bookmark
                && let Some(stamp) = stamp(journal, self.upto).await
            {
                marked = self.upto;
                if let Err(error) = bookmark.write(marked, stamp).await {
                    tracing::debug!(%error, "cannot store how far the history is searched");
                }
            }
            yield_now().await;
        }
    }

    async fn read_page(&mut self, types: &Namesakes) {
        let node = &self.commands.node;
        let page = match node.journal.page(self.upto, &Filter::All, PAGE).await {
            Ok(page) => page,
            // Damage has a finding of its own, and must not hide the later events.
            Err(fault) => {
                tracing::warn!(%fault, at = %self.upto, "cannot search this part of the history for unknown events");
                self.upto.0 += self.end.0.div_ceil(FAILURES_MAX);
                self.has_skipped = true;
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
    let (name, category) = (&event.name, event.meta.stream.category());
    let message = format!(
        "the streams `{category}` have the event `{name}` version {}, such as at {}, and their aggregate does not \
         fold it, so views skip it and loads fail; if it was renamed, declare a past schema with that name; \
         otherwise restore its type and its fold",
        event.schema, event.meta.position
    );
    FindingCode::EventUnknown.finding(message).with("event", name).with("category", category)
}
