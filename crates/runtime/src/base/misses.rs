//! Reports readers that missed events because retention did not wait for them.

use catga_core::{FaultCode, Offset, RecordedEvent, StreamName};
use catga_journal::{Filter, Journal, KeptFrom};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use crate::Finding;
use crate::base::context::NodeContext;

/// Counts and logs the misses of the readers of one node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Misses(Family<Reader, Counter>);

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Reader {
    kind: &'static str,
    name: &'static str,
}

/// Checks the pages of one reader.
#[derive(Debug)]
pub(crate) struct MissCheck {
    misses: Misses,
    reader: Reader,
    /// None before the first page. False while the reader rebuilds, or catches up after a miss.
    expects_all: Option<bool>,
}

impl Misses {
    pub(crate) fn register(&self, registry: &mut Registry) {
        let help =
            "Times that a reader may have missed events that were forgotten before it read them";
        registry.register("forgotten_misses", help, self.0.clone());
    }

    pub(crate) fn check_of(&self, kind: &'static str, name: &'static str) -> MissCheck {
        MissCheck { misses: self.clone(), reader: Reader { kind, name }, expects_all: None }
    }

    /// Reports a wait of `saga` that began after events of `stream` were forgotten.
    pub(crate) fn report_saga(&self, node: &NodeContext, saga: &str, stream: &StreamName) {
        self.0.get_or_create(&Reader { kind: "saga", name: "" }).inc();
        let what = "may have missed the event that it waits for: earlier events of the stream are forgotten; \
                    check the saga, and choose a longer `ended`";
        tracing::warn!(saga, %stream, "the saga {what}");
        let finding = Finding::new("saga-missed-events", format!("saga {saga} {what}"));
        node.incidents.report(finding, node.host.now());
    }
}

impl MissCheck {
    /// Reports a miss if the page `(after, upto]` of a reader with `filter` lacks a forgotten event.
    pub(crate) async fn page(
        &mut self,
        journal: &dyn Journal,
        range: (Offset, Offset),
        filter: &Filter,
    ) {
        self.selected_page(journal, range, None, &|event| filter.wants(&event.name)).await;
    }

    /// As [`selected_page`](Self::selected_page). A certain miss is also a finding, since no state of a subscriber
    /// shows it. The names of compacted events are gone, so those prove nothing.
    pub(crate) async fn subscribed_page(
        &mut self,
        node: &NodeContext,
        range: (Offset, Offset),
        wants: &(dyn Fn(&RecordedEvent) -> bool + Sync),
    ) {
        if self.selected_page(&*node.journal, range, None, wants).await
            && matches!(node.journal.has_forgotten(range, &|_| false).await, Ok(false))
        {
            let name = self.reader.name;
            let text = format!(
                "subscriber `{name}` has missed events that were forgotten before it read them; check its work for \
                 the ended streams, and choose a longer `ended`"
            );
            let finding = Finding::new("subscriber-missed-events", text).with("subscriber", name);
            node.incidents.report(finding, node.host.now());
        }
    }

    /// As [`page`](Self::page), for a reader of the events for which `wants` is true, all of which are in `stream`.
    /// Returns true if it has reported a miss.
    pub(crate) async fn selected_page(
        &mut self,
        journal: &dyn Journal,
        (after, mut upto): (Offset, Offset),
        stream: Option<&StreamName>,
        wants: &(dyn Fn(&RecordedEvent) -> bool + Sync),
    ) -> bool {
        if after >= journal.forgotten_upto() {
            self.expects_all = Some(after > Offset::ZERO);
            return false;
        }
        if !*self.expects_all.get_or_insert(after > Offset::ZERO) {
            return false;
        }
        if let Some(stream) = stream
            && let Ok(mark) = journal.record(&KeptFrom::key(stream)).await
        {
            let kept = mark.and_then(|mark| KeptFrom::decode(&mark.value));
            upto = upto.min(kept.unwrap_or_default().offset);
        }
        // A read error counts as a possible miss.
        let has_forgotten = journal.has_forgotten((after, upto), wants).await;
        if has_forgotten.unwrap_or_else(|fault| fault.code() != FaultCode::ShuttingDown) {
            self.expects_all = Some(false);
            self.misses.0.get_or_create(&self.reader).inc();
            let Reader { kind, name } = self.reader;
            tracing::warn!(
                kind,
                name,
                stream = stream.map(StreamName::as_str),
                %after,
                "the reader may have missed events that were forgotten before it read them; check its state for \
                 the ended streams, and choose a longer `ended`"
            );
        }
        self.expects_all == Some(false)
    }
}
