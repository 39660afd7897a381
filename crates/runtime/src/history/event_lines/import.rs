//! Reads an input, skips what its import has recorded, and submits the rest in batches.

use std::fmt::Display;
use std::pin::pin;
use std::task::{Poll, ready};

use bytes::Bytes;
use catga_core::{Fault, FaultCode};
use futures_util::{Stream, StreamExt, stream};
use jiff::tz::TimeZone;
use serde::Serialize;
use tokio::io::{AsyncRead, ReadBuf};

use super::batch::{Batch, LINES_MAX, Prefix, Receipt, decode, encode};
use super::line::Line;
use super::splitter::{Chunks, Splitter};
use super::{ImportTarget, located, time};
use crate::base::race::yield_now;

/// The most bytes by which a line grows in a batch.
const LINE_OVERHEAD: usize = 100;

/// An import of JSON lines, from [`Node::import_events`](crate::Node::import_events).
#[must_use = "nothing is imported before `read` or `stream`"]
pub struct EventImport<'a> {
    target: Box<dyn ImportTarget>,
    zone: Option<String>,
    report: Box<dyn FnMut(ImportProgress) + Send + 'a>,
    progress: ImportProgress,
    /// The lines that are read and not yet passed, and their numbers.
    batch: Batch,
    numbers: Vec<u64>,
}

/// How far an [`EventImport`] has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ImportProgress {
    /// The events that were recorded during this run.
    pub imported: u64,
    /// The events that an earlier run had recorded.
    pub skipped: u64,
    /// The number of the line with the last of these events.
    pub lines: u64,
}

impl EventImport<'_> {
    #[doc(hidden)]
    pub fn to(target: Box<dyn ImportTarget>, name: &str) -> Self {
        let batch = Batch { name: name.trim().to_owned(), ..Batch::default() };
        let (zone, progress, numbers) = Default::default();
        Self { target, zone, report: Box::new(drop), progress, batch, numbers }
    }

    /// Sets the zone of times that have none, such as `UTC` or `Europe/Berlin`. By default they are refused.
    pub fn zone(self, zone: &str) -> Self {
        Self { zone: Some(zone.trim().to_owned()), ..self }
    }

    /// Calls `report` after each batch of at most 1,000 events.
    pub fn on_progress<'r>(
        self,
        report: impl FnMut(ImportProgress) + Send + 'r,
    ) -> EventImport<'r> {
        let Self { target, zone, progress, batch, numbers, .. } = self;
        EventImport { target, zone, report: Box::new(report), progress, batch, numbers }
    }

    /// Imports the lines of `reader`, in their order.
    ///
    /// # Errors
    /// At the first line that cannot be imported. The fault has its number, and the lines before it stay recorded.
    /// `payload-mismatch` if the input does not begin with the events that this name has recorded.
    ///
    /// # Cancel safety
    /// After dropping the future, some first lines are recorded. Repeat the import to continue.
    pub async fn read(self, reader: impl AsyncRead + Send) -> Result<ImportProgress, Fault> {
        let mut reader = pin!(reader);
        let mut buffer = vec![0; 64 << 10];
        let chunks = stream::poll_fn(|cx| {
            let mut buffer = ReadBuf::new(&mut buffer);
            let read = ready!(reader.as_mut().poll_read(cx, &mut buffer));
            let chunk = (!buffer.filled().is_empty()).then(|| buffer.filled().to_vec());
            Poll::Ready(read.map(|()| chunk).transpose())
        });
        self.stream(chunks).await
    }

    /// As [`read`](Self::read), for a stream of bytes such as an HTTP body. A chunk may end within a line.
    pub async fn stream<B: Into<Bytes>, E: Display>(
        self,
        chunks: impl Stream<Item = Result<B, E>> + Send,
    ) -> Result<ImportProgress, Fault> {
        let chunks = chunks.map(|it| it.map(B::into).map_err(|it| it.to_string())).boxed();
        self.run(chunks).await
    }

    async fn run(mut self, chunks: Chunks<'_>) -> Result<ImportProgress, Fault> {
        let unknown = |name| Fault::invalid(format!("`{name}` is no zone such as Europe/Berlin"));
        let zone =
            self.zone.take().map(|it| time::zone(&it).ok_or_else(|| unknown(it))).transpose()?;
        let Receipt { mut recorded, bytes_max, .. } = self.submit().await?;
        let mut input = Splitter::new(chunks, bytes_max / 2);
        let earlier = recorded.events;
        loop {
            // The last line of a batch may add half of the limit.
            let has_more = self.fill(&mut input, zone.as_ref(), bytes_max / 4).await;
            while let Some(number) = self.pass(recorded, earlier)? {
                recorded = self.submit().await.map_err(|it| in_line(number, &it))?.recorded;
            }
            if !has_more.map_err(|why| in_line(input.number, &Fault::invalid(why)))? {
                let is_whole = self.batch.after == recorded;
                return if is_whole { Ok(self.progress) } else { Err(self.mismatch(recorded)) };
            }
            yield_now().await;
        }
    }

    /// Reads the next batch, of about `bytes_max`. Returns false at the end of the input.
    async fn fill(
        &mut self,
        input: &mut Splitter<'_>,
        zone: Option<&TimeZone>,
        bytes_max: usize,
    ) -> Result<bool, String> {
        let mut prefix = self.batch.after;
        let mut bytes = 0;
        while self.numbers.len() < LINES_MAX && bytes <= bytes_max {
            let Some(text) = input.next().await? else { return Ok(false) };
            bytes += text.len() + LINE_OVERHEAD;
            let Some(line) = Line::parse(&text, zone)? else { continue };
            prefix = Prefix { events: prefix.events + 1, hash: line.hash_after(prefix.hash)? };
            self.batch.lines.push((prefix, line));
            self.numbers.push(input.number);
        }
        Ok(true)
    }

    /// Drops the lines that are `recorded`, of which `earlier` runs have recorded some. Returns the next line's number.
    fn pass(&mut self, recorded: Prefix, earlier: u64) -> Result<Option<u64>, Fault> {
        let count = self.batch.lines.partition_point(|(it, _)| it.events <= recorded.events);
        let last = self.batch.lines.drain(..count).zip(self.numbers.drain(..count)).next_back();
        if let Some(((prefix, _), lines)) = last {
            let skipped = prefix.events.min(earlier);
            self.batch.after = prefix;
            self.progress = ImportProgress { imported: prefix.events - skipped, skipped, lines };
            (self.report)(self.progress);
        }
        if self.batch.after.events >= recorded.events && self.batch.after != recorded {
            return Err(self.mismatch(recorded));
        }
        Ok(self.numbers.first().copied())
    }

    async fn submit(&mut self) -> Result<Receipt, Fault> {
        decode(&self.target.submit(encode(&self.batch)).await?)
    }

    fn mismatch(&self, recorded: Prefix) -> Fault {
        let message = format!(
            "the import `{}` has recorded {} events, and this input does not begin with them; repeat it with those \
             lines and their zone unchanged, or import only the other events under a new name",
            self.batch.name, recorded.events
        );
        Fault::new(FaultCode::PayloadMismatch, message)
    }
}

fn in_line(number: u64, fault: &Fault) -> Fault {
    let advice = "; earlier lines stay recorded, so repeat the import under the same name";
    located(&format!("line {number}"), fault, advice)
}

catga_core::debug_struct!(EventImport<'_>, |it| name: it.batch.name);
