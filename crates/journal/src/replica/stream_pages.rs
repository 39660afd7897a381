//! Pages of one stream, from memory and from disk.

use catga_host::BoxFuture;
use catga_vocabulary::{Fault, Offset, RecordedEvent, StreamName};

use super::shared::ReplicaShared;
use crate::storage::checkpoint::storage_fault;
use crate::storage::history::History;
use crate::storage::stream_walk::{PageStart, Part, StreamWalk, WalkEnd, WalkFrom};
use crate::{EventScan, KeptFrom, Page};

/// See [`Journal::scan`](crate::Journal::scan).
pub(super) fn scan<'a>(
    shared: &'a ReplicaShared,
    stream: StreamName,
    scan: &'a mut EventScan,
    limit: usize,
) -> BoxFuture<'a, Result<Vec<RecordedEvent>, Fault>> {
    Box::pin(async move {
        let mut part = Part { scan: scan.clone(), ..Part::default() };
        let page = if scan.is_back {
            page_before(shared, &stream, scan.at, limit, Some(&mut part)).await?
        } else {
            page(shared, &stream, scan.at, limit, Some(&mut part)).await?
        };
        // A part of an effect fills a page, so only the last effect can be cut.
        let rest = part.cut.filter(|(offset, _)| *offset == page.upto).map(|(_, rest)| rest);
        Ok(scan.pass(page, rest))
    })
}

/// See [`Journal::stream_page`](crate::Journal::stream_page).
pub(super) fn page<'a>(
    shared: &'a ReplicaShared,
    stream: &'a StreamName,
    after: Offset,
    limit: usize,
    mut part: Option<&'a mut Part>,
) -> BoxFuture<'a, Result<Page, Fault>> {
    Box::pin(async move {
        loop {
            let (applied, kept) = applied_and_kept(shared, stream)?;
            if after >= applied {
                return Ok(Page { events: Vec::new(), upto: after });
            }
            let after = after.max(before_kept(kept));
            let landmark = shared.stream_landmarks.after(stream, after);
            let mut upto = landmark.unwrap_or(applied);
            let mut walk = StreamWalk::new(
                stream,
                (after, upto),
                PageStart::Oldest,
                limit,
                part.as_deref_mut(),
            );
            let from = landmark.map_or(WalkFrom::Last, WalkFrom::Effect);
            walk.may_skim = true;
            let mut is_found = run(shared, &mut walk, from).await?;
            if is_found && let Some(restart) = walk.restart() {
                upto = restart;
                walk = StreamWalk::new(
                    stream,
                    (after, upto),
                    PageStart::Oldest,
                    limit,
                    walk.part.take(),
                );
                is_found = run(shared, &mut walk, WalkFrom::Effect(restart)).await?;
            }
            if is_found {
                let (mut events, last) = walk.finish();
                events.retain(|event| event.meta.version >= kept.version);
                return Ok(Page { events, upto: last.unwrap_or(upto) });
            }
            part.iter_mut().for_each(|part| part.trail.clear());
            // With a newer mark, a compaction may have removed the landmark's event.
            if applied_and_kept(shared, stream)?.1 == kept {
                return Err(Fault::internal(format!(
                    "stream {stream} has no event at offset {upto}"
                )));
            }
        }
    })
}

/// The applied offset, and the mark of the stream as of that offset.
fn applied_and_kept(
    shared: &ReplicaShared,
    stream: &StreamName,
) -> Result<(Offset, KeptFrom), Fault> {
    let (applied, mark) = shared
        .read(|state| (state.history.offset(), state.engine.state().mark(stream, Offset::ZERO)))?;
    Ok((applied, mark.read().map_err(storage_fault)?))
}

/// The offset up to which all events of the stream are forgotten.
fn before_kept(kept: KeptFrom) -> Offset {
    Offset(kept.offset.0.saturating_sub(1))
}

/// See [`Journal::stream_page_before`](crate::Journal::stream_page_before).
pub(super) fn page_before<'a>(
    shared: &'a ReplicaShared,
    stream: &'a StreamName,
    before: Offset,
    limit: usize,
    part: Option<&'a mut Part>,
) -> BoxFuture<'a, Result<Page, Fault>> {
    Box::pin(async move {
        let (applied, kept) = applied_and_kept(shared, stream)?;
        let last = Offset(before.0.saturating_sub(1)).min(applied);
        if last < kept.offset {
            return Ok(Page { events: Vec::new(), upto: Offset(1) });
        }
        let mut walk =
            StreamWalk::new(stream, (before_kept(kept), last), PageStart::Newest, limit, part);
        // If this page continues an earlier one, one of these offsets has an event of the stream.
        let mut is_found = false;
        for known in [before, last] {
            if !is_found && known > Offset::ZERO && known < applied {
                is_found = run(shared, &mut walk, WalkFrom::Effect(known)).await?;
            }
        }
        if !is_found {
            let landmark = shared.stream_landmarks.after(stream, last);
            run(shared, &mut walk, landmark.map_or(WalkFrom::Last, WalkFrom::Effect)).await?;
        }
        let (mut events, last) = walk.finish();
        events.retain(|event| event.meta.version >= kept.version);
        Ok(Page { events, upto: last.unwrap_or(Offset(1)) })
    })
}

/// Walks until the page is complete. Returns false if the effect at which it starts has no event of the
/// stream.
async fn run(
    shared: &ReplicaShared,
    walk: &mut StreamWalk<'_>,
    mut from: WalkFrom,
) -> Result<bool, Fault> {
    let is_in_stream = loop {
        match turn(shared, walk, from)? {
            WalkEnd::Paused(offset) => from = WalkFrom::Effect(offset),
            WalkEnd::Complete | WalkEnd::Below => break true,
            WalkEnd::NotInStream => break false,
        }
        // Reading a long stream back takes seconds.
        tokio::task::yield_now().await;
    };
    shared.stream_landmarks.add(walk.stream, &walk.landmarks);
    Ok(is_in_stream)
}

/// Continues the walk for a bounded time, at first in memory under the lock.
fn turn(
    shared: &ReplicaShared,
    walk: &mut StreamWalk<'_>,
    mut from: WalkFrom,
) -> Result<WalkEnd, Fault> {
    let (end, older) = shared.read(|state| {
        let end = in_history(&state.history, walk, &mut from);
        let older = (end == WalkEnd::Below).then(|| (state.frozen.clone(), state.durable.clone()));
        (end, older)
    })?;
    let Some((frozen, durable)) = older else { return Ok(end) };
    for history in frozen.iter().rev() {
        let end = in_history(history, walk, &mut from);
        if end != WalkEnd::Below {
            return Ok(end);
        }
    }
    match durable {
        Some(durable) => durable.walk_stream(shared.incarnation, walk, from),
        None => Ok(WalkEnd::Below),
    }
}

/// Continues the walk in one history in memory. If that is exhausted, sets `from` to the stream's last event in the
/// next older layer.
fn in_history(history: &History, walk: &mut StreamWalk<'_>, from: &mut WalkFrom) -> WalkEnd {
    if matches!(*from, WalkFrom::Effect(offset) if offset <= history.base()) {
        return WalkEnd::Below;
    }
    let end = history.walk_stream(walk, *from);
    if end == WalkEnd::Below {
        *from = WalkFrom::Last;
    }
    end
}
