//! Detects and reports *misses*: events that retention *forgot* (removed from the history) before a reader had read
//! them.
//!
//! Retention forgets the events of ended streams after a while, and does not wait for every reader. So each view and
//! subscriber passes the pages that it reads to its [`MissCheck`]. A miss is counted in a metric and logged. A
//! subscriber also pauses.

use catga_journal::Journal;
use catga_vocabulary::{Fault, FaultCode, Offset, RecordedEvent};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

use crate::base::context::NodeContext;
use crate::base::metrics::{Family, labels};

/// A predicate that is true for the events that a reader wants.
pub(crate) type Wants<'a> = &'a (dyn Fn(&RecordedEvent) -> bool + Sync);

/// The counters of the misses on one node, by the kind and the name of the reader.
#[derive(Clone, Debug, Default)]
pub(crate) struct Misses(Family<Counter>);

/// Checks whether forgotten events are missing from the pages that one reader reads.
#[derive(Debug)]
pub(crate) struct MissCheck {
    misses: Misses,
    /// The kind of the reader, such as `projection` or `subscriber`.
    kind: &'static str,
    /// The name of the reader; empty if it has none.
    name: &'static str,
    /// Whether a forgotten event counts as a miss. `None` before the first page.
    ///
    /// It is false while the reader rebuilds from the start of the history, where forgotten events are expected. It is
    /// also false after a miss, so that one gap is reported once. It becomes true again when the reader has passed all
    /// forgotten events.
    expects_all: Option<bool>,
}

impl Misses {
    /// Adds the counters to the metrics of the node.
    pub(crate) fn register(&self, registry: &mut Registry) {
        let help =
            "Times that a reader may have missed events that were forgotten before it read them";
        registry.register("forgotten_misses", help, self.0.clone());
    }

    /// Creates the check for one reader. `kind` and `name` label the reader in the metric and in the log.
    pub(crate) fn check_for_reader(&self, kind: &'static str, name: &'static str) -> MissCheck {
        MissCheck { misses: self.clone(), kind, name, expects_all: None }
    }

    /// Counts a saga that began to wait for an event after earlier events of the stream were forgotten.
    pub(crate) fn count_saga(&self) {
        self.0.get_or_create(&labels(&[("kind", "saga"), ("name", "")])).inc();
    }
}

impl MissCheck {
    /// Checks a page that a projection or a table has read, beginning after the offset `after`.
    ///
    /// Only the view knows which categories of streams its events are in. So the view provides `has_forgotten`, which
    /// says whether the page's range has a forgotten event that the view would have folded. That future runs only if a
    /// miss is possible.
    pub(crate) async fn view_page(
        &mut self,
        journal: &dyn Journal,
        after: Offset,
        has_forgotten: impl Future<Output = Result<bool, Fault>>,
    ) {
        if self.may_miss(journal, after) {
            self.report(has_forgotten.await, after);
        }
    }

    /// Checks a page that a subscriber has read, which covers the offsets `(after, upto]` of `range`. After a miss, it
    /// returns why the subscriber must pause.
    ///
    /// A compaction removes even the names of forgotten events, so `wants` cannot judge them. If the range has such
    /// compacted events, it pauses only if `may_be_own` returns true, meaning that they may have been for
    /// this subscriber.
    pub(crate) async fn subscribed_page(
        &mut self,
        node: &NodeContext,
        range: (Offset, Offset),
        wants: Wants<'_>,
        may_be_own: impl Future<Output = bool>,
    ) -> Option<String> {
        let (after, _) = range;
        if !self.may_miss(&*node.journal, after) {
            return None;
        }
        if !self.report(node.journal.has_forgotten(range, wants).await, after) {
            return None;
        }

        // Ask whether the range has compacted events. `has_forgotten` counts those as wanted whatever the predicate
        // says, so a predicate that wants nothing finds exactly them.
        let has = match node.journal.has_forgotten(range, &|_| false).await {
            // Nothing is compacted, so the forgotten event is one that the subscriber wants.
            Ok(false) => "has",
            Ok(true) if may_be_own.await => "may have",
            Ok(true) => return None,
            Err(_) => "may have",
        };
        Some(format!(
            "it {has} missed events that were forgotten before it read them; make up for its work for the ended \
             streams, choose a longer `ended`, and then resume the subscriber"
        ))
    }

    /// True if the page that begins after the offset `after` must be searched for forgotten events. Also updates
    /// `expects_all`.
    fn may_miss(&mut self, journal: &dyn Journal, after: Offset) -> bool {
        let has_read_before = after > Offset::ZERO;
        if after >= journal.forgotten_upto() {
            // The reader is past all forgotten events.
            self.expects_all = Some(has_read_before);
            return false;
        }
        *self.expects_all.get_or_insert(has_read_before)
    }

    /// Counts and logs a miss, and returns true, if the search has found a forgotten event.
    ///
    /// A search that has failed counts as a miss too, unless it failed because the node is shutting down.
    fn report(&mut self, has_forgotten: Result<bool, Fault>, after: Offset) -> bool {
        let has_missed =
            has_forgotten.unwrap_or_else(|fault| fault.code() != FaultCode::ShuttingDown);
        if has_missed {
            self.expects_all = Some(false);
            let Self { kind, name, .. } = *self;
            self.misses.0.get_or_create(&labels(&[("kind", kind), ("name", name)])).inc();
            tracing::warn!(kind,
                name,
                %after,
                "the reader may have missed events that were forgotten before it read them; check its state for \
                 the ended streams, and choose a longer `ended`"
            );
        }
        has_missed
    }
}
