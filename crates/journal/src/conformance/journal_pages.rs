use std::collections::BTreeSet;

use catga_vocabulary::{Offset, RecordedEvent, StreamName};

use super::effects::{append, counted, event, open_session};
use super::report::PASSED;
use super::report::ensure;
use super::{Check, JournalHarness, Violation, read_all};
use crate::{Filter, Page};

/// Pages of the journal and of its streams, in both directions and from any offset, match the list of all events.
pub async fn journal_4_pages_in_both_directions_agree<H: JournalHarness>(mut harness: H) -> Check {
    const COMMITS: u64 = 700;
    let fault = |fault| Violation::new(4, fault);
    let journal = harness.open().await;
    let session = open_session(&*journal, 1).await?;
    for block in 0..COMMITS / 50 {
        let pending: Vec<_> = (1..=50)
            .map(|number| {
                let sequence = block * 50 + number;
                // One long stream, some short ones, and effects with several events or none.
                let stream =
                    if number % 10 == 0 { format!("s/{block}") } else { "long".to_owned() };
                let mut effect = append(session, sequence, &stream);
                match number % 7 {
                    0 => effect.events.clear(),
                    1 => effect.events.extend((0..4).map(|n| event(&stream, n))),
                    2 => effect.events.push(event("s/0", 1)),
                    _ => {}
                }
                journal.commit(effect)
            })
            .collect();
        for pending in pending {
            counted(&pending.await.map_err(fault)?)?;
        }
    }
    let all = read_all(&*journal, 100).await.map_err(fault)?;
    let end = journal.applied().get();
    let offsets = [0, 1, 2, end.0 / 3, end.0 / 2, end.0 - 1, end.0, end.0 + 1, u64::MAX];
    let made = Filter::Names(&["thing.made"]);
    for filter in [&Filter::All, &made] {
        let wanted: Vec<_> = all.iter().filter(|event| filter.wants(&event.name)).collect();
        for offset in offsets {
            for limit in [1, 9, 100_000] {
                let before = wanted.iter().rev().filter(|event| offset_of(event) < Offset(offset));
                let read = async |before| journal.page_before(before, filter, limit).await;
                let pages = Pages { from: Offset(offset), limit, is_back: true, end };
                pages.check(read, before.copied()).await?;
            }
        }
    }
    let streams: BTreeSet<_> = all.iter().map(|event| event.meta.stream.clone()).collect();
    for stream in streams.iter().chain([&StreamName::from_stored("never")]) {
        let own: Vec<_> = all.iter().filter(|event| event.meta.stream == *stream).collect();
        for offset in offsets {
            for limit in [1, 9, 100_000] {
                let after = own.iter().filter(|event| offset_of(event) > Offset(offset));
                let read = async |after| journal.stream_page(stream, after, limit).await;
                let pages = Pages { from: Offset(offset), limit, is_back: false, end };
                pages.check(read, after.copied()).await?;
                let before = own.iter().rev().filter(|event| offset_of(event) < Offset(offset));
                let read = async |before| journal.stream_page_before(stream, before, limit).await;
                let pages = Pages { from: Offset(offset), limit, is_back: true, end };
                pages.check(read, before.copied()).await?;
            }
        }
    }
    PASSED
}

fn offset_of(event: &RecordedEvent) -> Offset {
    event.meta.position.offset
}

/// Consecutive pages of about `limit` events.
struct Pages {
    from: Offset,
    limit: usize,
    is_back: bool,
    /// The last offset of the journal.
    end: Offset,
}

impl Pages {
    /// Reads all pages, and compares their events with the expected ones.
    async fn check<'e>(
        self,
        read: impl AsyncFn(Offset) -> Result<Page, catga_vocabulary::Fault>,
        expected: impl Iterator<Item = &'e RecordedEvent>,
    ) -> Check {
        let Self { from, limit, is_back, end } = self;
        let what = format!("pages of {limit} from {from}, back: {is_back}");
        let mut at = from;
        let mut events = Vec::new();
        while if is_back { at > Offset(1) } else { at < end } {
            let page = read(at).await.map_err(|fault| Violation::new(4, fault))?;
            let advances = if is_back { page.upto < at } else { page.upto > at };
            ensure!(4, advances, "{what}: the page at {at} ends at {}", page.upto);
            // The last effect may exceed the limit.
            let last = page.events.last().map(offset_of);
            let whole = page.events.iter().filter(|event| Some(offset_of(event)) != last).count();
            ensure!(4, whole < limit, "{what}: the page at {at} has {}", page.events.len());
            events.extend(page.events);
            at = page.upto;
        }
        let is_same = events.iter().eq(expected);
        ensure!(4, is_same, "{what} have other events than the journal");
        PASSED
    }
}
