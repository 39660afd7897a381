//! The categories of streams that are copies from other applications.

use catga_core::{Fault, StreamName};

/// The category of the cursors of copies. Each effect of a copy has an event in one.
pub(crate) const CURSOR_CATEGORY: &str = "catga.import";

/// Each category as it is stored, with its application.
#[derive(Clone, Debug, Default)]
pub(crate) struct CopiedStreams(pub(crate) Vec<(String, String)>);

impl CopiedStreams {
    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        !self.0.is_empty()
    }

    pub(crate) fn source_of(&self, category: &str) -> Option<&str> {
        self.0.iter().find(|(it, _)| it == category).map(|(_, application)| application.as_str())
    }

    /// Fails if `stream` is a copy. It may lag and lack events, so no decision may rest on it.
    #[inline]
    pub(crate) fn check_own(&self, stream: &StreamName) -> Result<(), Fault> {
        let source = self.has_any().then(|| self.source_of(stream.category())).flatten();
        source.map_or(Ok(()), |source| Err(is_copy(stream.category(), source)))
    }
}

#[cold]
fn is_copy(category: &str, source: &str) -> Fault {
    Fault::internal(format!(
        "the streams `{category}` belong to `{source}`, so this application can neither load them nor append to them; \
         read a view of their events, or send a command with `tx.send`"
    ))
}
