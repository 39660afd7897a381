//! [`EventImport`]: reads the input of an event import, skips the lines that are already recorded, and submits the
//! other lines in batches.
//!
//! This runs in the process that has the input, which may be a node or the command line. For example, if a run has
//! stopped after 5,000 events, the next run under the same name hashes the first 5,000 events of its input. If the hash
//! equals the recorded one, that run continues with event 5,001.

use std::fmt::Display;
use std::pin::{Pin, pin};
use std::task::{Poll, ready};

use bytes::Bytes;
use catga_vocabulary::{Fault, FaultCode};
use futures_util::{Stream, StreamExt, stream};
use jiff::tz::TimeZone;
use serde::Serialize;
use tokio::io::{AsyncRead, ReadBuf};

use super::batch::{Batch, LINES_MAX, Prefix, Receipt, decode, encode};
use super::line::Line;
use super::own_streams::OwnStreams;
use super::splitter::{Chunks, Splitter};
use super::{ImportTarget, located, time};
use crate::base::race::yield_now;

/// The maximum number of bytes that a line gains when it is encoded in a batch. For example, each line is sent with a
/// `Prefix`: the number and the hash of the input's events up to that line.
const LINE_OVERHEAD: usize = 100;

/// An event import of JSON lines, from [`Node::import_events`](crate::Node::import_events).
///
/// Each line is one JSON object in UTF-8, of at most half of `limits.command_bytes`. Events are appended in the order
/// of the lines, and get the tag `catga.import/NAME`. Retention counts from the import.
///
/// | field | meaning |
/// |---|---|
/// | `name` | the name of a portable event |
/// | `at` | the original time, at most ten minutes from now: `2021-03-07T10:00:00Z`, or seconds or milliseconds since 1970. A time without a zone needs `--zone` |
/// | `data` | the event, as serde reads it. The stream and the tags follow from it |
/// | `schema` | optional: its version, by default the current one. A past schema is upcast, unless it was split |
/// | `stream` | optional: the stream that `data` must belong to, such as `account/ann` |
/// | `tenant`, `principal`, `correlation` | optional: its metadata. A stream that begins without a tenant has no owner |
/// | `boundary` | optional: `end` or `begin-again` |
///
/// A personal field is `{"person": "customer/17", "plain": "Ann"}`, and the import encrypts it. The values of a person
/// who is erased in this journal are dropped. `{"person": "customer/17", "erased": true}` records a new person as
/// erased.
#[must_use = "nothing is imported before `read` or `stream`"]
pub struct EventImport<'a> {
    target: Box<dyn ImportTarget>,
    /// The name of the zone for times that have none.
    zone: Option<String>,
    /// The callback of [`on_progress`](Self::on_progress).
    report: Box<dyn FnMut(ImportProgress) + Send + 'a>,
    progress: ImportProgress,
    /// The lines that have been read from the input, and are not yet known to be recorded.
    batch: Batch,
    /// The input line number of each line in `batch`. Blank lines are counted too.
    line_numbers: Vec<u64>,
    own_streams: OwnStreams,
}

/// How far an [`EventImport`] has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ImportProgress {
    /// The events that were recorded during this run.
    pub imported: u64,
    /// The events that an earlier run had recorded.
    pub skipped: u64,
    /// The line number of the last event that was imported or skipped.
    pub lines: u64,
}

impl EventImport<'_> {
    /// Creates the import `name`, which submits its batches to `target`.
    #[doc(hidden)]
    pub fn to(target: Box<dyn ImportTarget>, name: &str) -> Self {
        let batch = Batch { name: name.trim().to_owned(), ..Batch::default() };
        Self {
            target,
            zone: None,
            report: Box::new(drop),
            progress: ImportProgress::default(),
            batch,
            line_numbers: Vec::new(),
            own_streams: OwnStreams::default(),
        }
    }

    /// Sets the zone, such as `UTC` or `Europe/Berlin`, for times that name none. By default such times are refused.
    pub fn zone(self, zone: &str) -> Self {
        Self { zone: Some(zone.trim().to_owned()), ..self }
    }

    /// Appends also to streams that another event import has written to. By default such a line is refused, since the
    /// same input under another name would be recorded twice.
    pub fn append(mut self) -> Self {
        self.batch.appends = true;
        self
    }

    /// Calls `report` after each batch of at most 1,000 events.
    pub fn on_progress<'r>(
        self,
        report: impl FnMut(ImportProgress) + Send + 'r,
    ) -> EventImport<'r> {
        let Self { target, zone, progress, batch, line_numbers, own_streams, .. } = self;
        EventImport {
            target,
            zone,
            report: Box::new(report),
            progress,
            batch,
            line_numbers,
            own_streams,
        }
    }

    /// Imports the lines of `reader`, in their order.
    ///
    /// # Errors
    /// At the first line that cannot be imported. The fault has the number of that line, and the lines before it stay
    /// recorded. The fault is `payload-mismatch` if the input does not begin with the events already imported under
    /// this name, if [another event import](Self::append) has written to the stream of a line, or if an export would
    /// append to a stream of a shard that has events from elsewhere.
    ///
    /// # Cancel safety
    /// If the future is dropped, the lines up to some point stay recorded. Repeat the import to continue.
    pub async fn read(self, reader: impl AsyncRead + Send) -> Result<ImportProgress, Fault> {
        self.run(chunks_of(pin!(reader))).await
    }

    /// Checks a whole export against the streams of a shard, and records nothing. Call it before [`read`](Self::read)
    /// with the same input, since that checks only one batch at a time. Without shards, it does not read `reader`.
    ///
    /// # Errors
    /// With `payload-mismatch`, if the import would append to a stream that has events from elsewhere.
    /// A bad line only ends the check, and `read` reports it.
    pub async fn check(&mut self, reader: impl AsyncRead + Send) -> Result<(), Fault> {
        self.check_chunks(chunks_of(pin!(reader))).await
    }

    /// As [`read`](Self::read), for a stream of bytes such as an HTTP body. A chunk may end within a line.
    pub async fn stream<B: Into<Bytes>, E: Display>(
        self,
        chunks: impl Stream<Item = Result<B, E>> + Send,
    ) -> Result<ImportProgress, Fault> {
        let chunks =
            chunks.map(|chunk| chunk.map(B::into).map_err(|error| error.to_string())).boxed();
        self.run(chunks).await
    }

    async fn check_chunks(&mut self, chunks: Chunks<'_>) -> Result<(), Fault> {
        let zone = self.zone.as_deref().map(parse_default_zone).transpose()?;
        let Receipt { recorded, bytes_max, wants_versions, .. } = self.submit().await?;
        let mut own_streams = OwnStreams::new(wants_versions);
        let mut question =
            Batch { name: self.batch.name.clone(), after: recorded, ..Batch::default() };
        let mut input = Splitter::new(chunks, bytes_max / 2);
        let mut events = 0;
        let mut has_more = own_streams.is_checked;
        while has_more {
            let filled = self.fill_batch(&mut input, zone.as_ref(), bytes_max / 4).await;
            self.line_numbers.clear();
            let mut unrecorded = Vec::new();
            for (_prefix, line) in self.batch.lines.drain(..) {
                events += 1;
                if events <= recorded.events {
                    own_streams.count(&line);
                } else {
                    unrecorded.push(line);
                }
            }

            question.versions = own_streams.versions(unrecorded.iter());
            self.target.submit(encode(&question)).await?;
            let is_export = unrecorded.iter().all(|line| line.stream.is_some());
            has_more = filled == Ok(true) && is_export && own_streams.is_checked;
            yield_now().await;
        }
        Ok(())
    }

    async fn run(mut self, chunks: Chunks<'_>) -> Result<ImportProgress, Fault> {
        let zone = self.zone.as_deref().map(parse_default_zone).transpose()?;

        // The batch is still empty, so this only asks what earlier runs have recorded.
        let Receipt { mut recorded, bytes_max, wants_versions, .. } = self.submit().await?;
        let recorded_earlier = recorded.events;
        self.own_streams = OwnStreams::new(wants_versions);

        // Keep each batch below the leader's limit. A line may take up to half of the limit, so stop filling a batch
        // once it exceeds a quarter: even with a longest last line, it then has only about three quarters.
        let line_bytes_max = bytes_max / 2;
        let batch_bytes = bytes_max / 4;
        let mut input = Splitter::new(chunks, line_bytes_max);
        loop {
            // A bad line is reported only below, after the lines before it are recorded.
            let has_more = self.fill_batch(&mut input, zone.as_ref(), batch_bytes).await;

            // The leader may record only the first lines of a batch, so the rest is submitted again.
            while let Some(first_line) = self.drop_recorded(recorded, recorded_earlier)? {
                let receipt = self.submit().await.map_err(|fault| in_line(first_line, &fault))?;
                recorded = receipt.recorded;
            }

            let has_more =
                has_more.map_err(|why| in_line(input.line_number, &Fault::invalid(why)))?;
            if !has_more {
                break;
            }
            // Yield, since skipping already recorded lines sends no request, and the loop might otherwise never let
            // other tasks run on this thread.
            yield_now().await;
        }

        if self.batch.after != recorded {
            // The input has fewer events than the import has already recorded.
            return Err(self.mismatch(recorded));
        }
        Ok(self.progress)
    }

    /// Reads lines into the batch, until it has [`LINES_MAX`] lines or more than `batch_bytes`. Returns false at the
    /// end of the input.
    ///
    /// After an error, the batch has the lines before the bad one.
    async fn fill_batch(
        &mut self,
        input: &mut Splitter<'_>,
        zone: Option<&TimeZone>,
        batch_bytes: usize,
    ) -> Result<bool, String> {
        let mut prefix = self.batch.after;
        let mut bytes = 0;
        while self.line_numbers.len() < LINES_MAX && bytes <= batch_bytes {
            let Some(text) = input.next().await? else { return Ok(false) };
            bytes += text.len() + LINE_OVERHEAD;
            let Some(line) = Line::parse(&text, zone)? else { continue };
            prefix = Prefix { events: prefix.events + 1, hash: line.hash_after(prefix.hash)? };
            self.batch.lines.push((prefix, line));
            self.line_numbers.push(input.line_number);
        }
        Ok(true)
    }

    /// Removes the lines that are `recorded` from the batch, and reports the progress. The first `recorded_earlier`
    /// events of the input count as skipped, since an earlier run has recorded them.
    ///
    /// Returns the number of the first line that is left, or `None` if the batch is empty.
    ///
    /// # Errors
    /// If as many events have been read from the input as are recorded, and their hash differs from the recorded hash.
    fn drop_recorded(
        &mut self,
        recorded: Prefix,
        recorded_earlier: u64,
    ) -> Result<Option<u64>, Fault> {
        let count =
            self.batch.lines.partition_point(|(prefix, _)| prefix.events <= recorded.events);
        for (_prefix, line) in &self.batch.lines[..count] {
            self.own_streams.count(line);
        }
        let last_prefix = self.batch.lines.drain(..count).next_back().map(|(prefix, _)| prefix);
        let last_number = self.line_numbers.drain(..count).next_back();
        if let Some(prefix) = last_prefix
            && let Some(lines) = last_number
        {
            let skipped = prefix.events.min(recorded_earlier);
            self.batch.after = prefix;
            self.progress = ImportProgress { imported: prefix.events - skipped, skipped, lines };
            (self.report)(self.progress);
        }

        let has_reached_recorded = self.batch.after.events >= recorded.events;
        if has_reached_recorded && self.batch.after != recorded {
            return Err(self.mismatch(recorded));
        }
        Ok(self.line_numbers.first().copied())
    }

    /// Submits the current batch, and returns its receipt.
    async fn submit(&mut self) -> Result<Receipt, Fault> {
        let lines = self.batch.lines.iter().map(|(_prefix, line)| line);
        self.batch.versions = self.own_streams.versions(lines);
        let receipt = self.target.submit(encode(&self.batch)).await?;
        decode(&receipt)
    }

    /// The fault for an input that does not begin with the `recorded` events.
    fn mismatch(&self, recorded: Prefix) -> Fault {
        let message = format!(
            "the import `{}` has recorded {} events, and this input does not begin with them; repeat it with those \
             lines and their zone unchanged, or import only the other events under a new name",
            self.batch.name, recorded.events
        );
        Fault::new(FaultCode::PayloadMismatch, message)
    }
}

fn chunks_of(mut reader: Pin<&mut (impl AsyncRead + Send)>) -> Chunks<'_> {
    let mut buffer = vec![0; 64 << 10];
    let chunks = stream::poll_fn(move |cx| {
        let mut buffer = ReadBuf::new(&mut buffer);
        let read = ready!(reader.as_mut().poll_read(cx, &mut buffer));
        // A read of no bytes is the end of the input.
        let chunk = (!buffer.filled().is_empty()).then(|| Bytes::copy_from_slice(buffer.filled()));
        Poll::Ready(read.map(|()| chunk).map_err(|error| error.to_string()).transpose())
    });
    chunks.boxed()
}

/// Parses the argument of [`EventImport::zone`].
fn parse_default_zone(name: &str) -> Result<TimeZone, Fault> {
    time::parse_zone(name)
        .ok_or_else(|| Fault::invalid(format!("`{name}` is no zone such as Europe/Berlin")))
}

/// Adds the `number` of the line that has failed to `fault`, and advice on how to continue.
fn in_line(number: u64, fault: &Fault) -> Fault {
    // A stream with events from elsewhere may be that of any line, and no repeat helps.
    if fault.code() == FaultCode::PayloadMismatch {
        return fault.clone();
    }
    let advice = "; earlier lines stay recorded, so repeat the import under the same name";
    located(&format!("line {number}"), fault, advice)
}

catga_vocabulary::debug_struct!(EventImport<'_>, |import| name: import.batch.name);
