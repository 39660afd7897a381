//! Tells which tenants the newest effects belong to, so that the live queries of other tenants can rest.

use std::collections::BTreeSet;
use std::sync::Arc;

use catga_journal::Filter;
use catga_vocabulary::{Offset, RecordedEvent};

use super::Tenants;
use crate::command::streams::tenants::{assigned_stream, is_built_in};

/// The most events that one call reads.
const EVENTS_MAX: usize = 4096;

impl Tenants<'_> {
    /// The tenants of the effects after `after` and up to `upto`. `None` if one of those effects may concern all
    /// tenants: it has no event, or an event without a tenant or of a shared stream. Also if they cannot be read at once.
    #[doc(hidden)]
    pub async fn active(&self, after: Offset, upto: Offset) -> Option<BTreeSet<Arc<str>>> {
        if !self.0.streams.tenants.are_separate() {
            return None;
        }
        let mut tenants = BTreeSet::new();
        let page = self.0.node.journal.page(after, &Filter::All, EVENTS_MAX).await.ok()?;
        let mut reached = after;
        for event in page.events.iter().take_while(|event| event.meta.position.offset <= upto) {
            if event.meta.position.offset > reached.next() || !self.is_private(event) {
                return None;
            }
            reached = event.meta.position.offset;
            tenants.insert(event.meta.tenant.clone()?);
        }
        (reached == upto).then_some(tenants)
    }

    fn is_private(self, event: &RecordedEvent) -> bool {
        let category = event.meta.stream.category();
        self.0.streams.tenants.separates(category)
            || (is_built_in(category) && assigned_stream(event).is_none())
    }
}
