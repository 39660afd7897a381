//! Remembers which commands have had an effect in this journal, by an empty record for each. Before a program calls
//! such a command in another application, it checks that this application has the data.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use catga_core::StreamName;
use catga_engine::{Effect, RecordWrite};

use crate::base::context::{Feature, NodeContext};

pub(crate) fn key(command: &str) -> StreamName {
    StreamName::from_stored(["catga.agenda/handled/", command].concat())
}

/// True once this process has seen the record of one command.
#[derive(Default)]
pub(crate) struct HandledMark(AtomicBool);

impl HandledMark {
    #[inline]
    pub(crate) fn add_to(&self, node: &NodeContext, command: &str, effect: &mut Effect) {
        if !self.0.load(Ordering::Relaxed) {
            self.add_unless_recorded(node, command, effect);
        }
    }

    #[cold]
    fn add_unless_recorded(&self, node: &NodeContext, command: &str, effect: &mut Effect) {
        let key = key(command);
        // A replica reads a record at once.
        match futures_util::FutureExt::now_or_never(node.journal.record(&key)) {
            Some(Ok(None)) if node.has(Feature::Jobs) => {
                effect.records.push(RecordWrite { key, value: Some(Bytes::new()) });
            }
            Some(Ok(None)) => {}
            _ => self.0.store(true, Ordering::Relaxed),
        }
    }
}
