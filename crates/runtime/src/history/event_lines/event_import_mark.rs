//! Keeps an event import from appending to a stream that another import has written to.
//!
//! The journal keeps the progress of an import under its name, so the same file under another name would record each
//! line again. To notice that, each imported event has a tag with the name of its import.

use catga_journal::Journal;
use catga_vocabulary::{Fault, FaultCode, RecordedEvent, StreamName, Tag};

use super::batch::Prefix;

/// The tag's key, which is stored. Its value is the name of the import.
const TAG_KEY: &str = "catga.import";

/// How many events of a stream are read at once.
const PAGE: usize = 256;

/// Tells the events of one event import from those of others.
pub(super) struct EventImportMark {
    pub(super) tag: Tag,
    /// True if the import has recorded a line.
    has_begun: bool,
    /// True if the import appends to the streams of other imports on purpose.
    appends: bool,
}

impl EventImportMark {
    pub(super) fn new(name: &str, recorded: Prefix, appends: bool) -> Self {
        Self { tag: Tag::new(TAG_KEY, name), has_begun: recorded.events > 0, appends }
    }

    /// Fails if the newest imported event of a stream is from another event import. `last` is the last event of that
    /// stream.
    pub(super) async fn check(
        &self,
        journal: &dyn Journal,
        last: &RecordedEvent,
    ) -> Result<(), Fault> {
        if self.appends {
            return Ok(());
        }
        if last.is_imported() {
            return self.check_imported(last);
        }

        let mut before = last.meta.position.offset;
        while before.0 > 1 {
            let page = journal.stream_page_before(&last.meta.stream, before, PAGE).await?;
            if let Some(imported) = page.events.iter().find(|event| event.is_imported()) {
                return self.check_imported(imported);
            }
            before = page.upto;
        }
        Ok(())
    }

    fn check_imported(&self, event: &RecordedEvent) -> Result<(), Fault> {
        if event.tags.contains(&self.tag) {
            return Ok(());
        }
        let other = match event.tags.iter().find_map(event_import_name) {
            Some(name) => format!("the import `{name}`"),
            // Some stored imports have tagged no event, so this one may have recorded it.
            None if self.has_begun => return Ok(()),
            None => "an earlier import".to_owned(),
        };
        let message = format!(
            "the stream {} has events of {other}, so its lines may be recorded twice. To continue that import, use \
             its name. If the lines are new, repeat this import with `--append`, or with `.append()` in a program",
            event.meta.stream
        );
        Err(Fault::new(FaultCode::PayloadMismatch, message))
    }
}

/// The import that `tag` names, if any.
fn event_import_name(tag: &Tag) -> Option<String> {
    // A tag is escaped like the name of a stream.
    let parts = StreamName::from_stored(tag.as_str());
    (parts.category() == TAG_KEY).then(|| parts.key().into_owned())
}
