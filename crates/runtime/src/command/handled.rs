//! Remembers which commands have had an effect in this journal, by one empty record for each command name.
//!
//! The records protect data when a handler moves. Suppose that `Charge` has run here, and a new release imports it from
//! another application. Before the first call, the runtime finds the record of `Charge`, and then checks that the other
//! application has the data that `Charge` wrote here.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use catga_engine::{Effect, RecordWrite};
use catga_vocabulary::StreamName;
use futures_util::FutureExt;

use crate::base::context::NodeContext;

/// The key of the record which says that `command` has had an effect in this journal.
pub(crate) fn key(command: &str) -> StreamName {
    StreamName::from_stored(["catga.agenda/handled/", command].concat())
}

/// Makes sure that one command's record gets written, by adding it to each of the command's effects until the journal
/// has it.
#[derive(Default)]
pub(crate) struct HandledMark {
    /// True once this process has found the record.
    is_settled: AtomicBool,
}

impl HandledMark {
    /// Adds the record of `command` to `effect`, unless the journal already has that record.
    #[inline]
    pub(crate) fn add_to(&self, node: &NodeContext, command: &str, effect: &mut Effect) {
        if !self.is_settled.load(Ordering::Relaxed) {
            self.add_unless_recorded(node, command, effect);
        }
    }

    #[cold]
    fn add_unless_recorded(&self, node: &NodeContext, command: &str, effect: &mut Effect) {
        let key = key(command);
        // A journal with a local replica reads a record without waiting, so one poll is enough.
        match node.journal.record(&key).now_or_never() {
            Some(Ok(Some(_))) => self.is_settled.store(true, Ordering::Relaxed),
            // The record is missing or unknown, and writing it twice does no harm. `is_settled` stays false, since
            // this effect may fail to commit.
            _ => effect.records.push(RecordWrite { key, value: Some(Bytes::new()) }),
        }
    }
}
