//! A plan: the [`Removal`] from each record of a segment. The request says which of two formats it has.
//!
//! - From engine version 6 on it is a zstd stream with the [`Fate`] of each part, one byte each: for each record its
//!   answer, its original events and its original writes. Effects repeat their shapes, so that shrinks to little.
//! - A stored plan from before that version has a bit for the answer and for each original event of each record, lowest
//!   bit first.

use std::io::{self, BufReader, Cursor, Read, Write};

use bytes::Bytes;
use zstd::stream::{Decoder, Encoder};

use super::{Fate, Removal};
use crate::storage::record::Record;

/// Its window has 512 KiB, which bounds the memory for a plan of any length.
const ZSTD_LEVEL: i32 = 1;

/// A stream that asks for a window above 8 MiB is no plan.
const WINDOW_LOG_MAX: u32 = 23;

pub(crate) struct PlanWriter(Encoder<'static, Vec<u8>>);

impl PlanWriter {
    pub(crate) fn new() -> io::Result<Self> {
        Encoder::new(Vec::new(), ZSTD_LEVEL).map(Self)
    }

    /// Adds the removal from the next record.
    pub(crate) fn push(&mut self, removal: &Removal) -> io::Result<()> {
        let fates: Vec<_> = removal.fates().map(|fate| fate as u8).collect();
        self.0.write_all(&fates)
    }

    pub(crate) fn finish(self) -> io::Result<Bytes> {
        self.0.finish().map(Bytes::from)
    }
}

pub(crate) struct PlanReader {
    fates: Box<dyn Iterator<Item = Fate> + Send>,
    has_writes: bool,
}

impl PlanReader {
    pub(crate) fn new(plan: Bytes, has_writes: bool) -> io::Result<Self> {
        if !has_writes {
            let bits = 0..8 * plan.len();
            let fate = move |at: usize| Fate::removed_if(plan[at / 8] >> (at % 8) & 1 == 1);
            return Ok(Self { fates: Box::new(bits.map(fate)), has_writes });
        }
        let mut stream = Decoder::with_buffer(Cursor::new(plan))?;
        stream.window_log_max(WINDOW_LOG_MAX)?;
        let fate = |byte: io::Result<u8>| Fate::ALL.get(usize::from(byte.ok()?)).copied();
        let fates = Box::new(BufReader::new(stream).bytes().map_while(fate).fuse());
        Ok(Self { fates, has_writes })
    }

    /// Reads the removal from the next record. A plan that is too short or invalid removes nothing more, so the hash
    /// differs.
    pub(crate) fn next(&mut self, record: &Record) -> Removal {
        let writes = if self.has_writes { record.original_writes() } else { 0 };
        let mut fate = || self.fates.next().unwrap_or_default();
        Removal {
            answer: fate(),
            events: (0..record.original_events()).map(|_| fate()).collect::<Vec<_>>(),
            writes: (0..writes).map(|_| fate()).collect::<Vec<_>>(),
        }
    }
}
