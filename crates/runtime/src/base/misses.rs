//! Reports readers that missed events because retention did not wait for them.

use catga_core::{Fault, FaultCode, Offset, RecordedEvent, StreamName};
use catga_journal::{Journal, KeptFrom};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::base::metrics::Family;

const LOG_TARGET: &str = "catga_runtime::base::misses";

/// Selects the events of a reader.
pub(crate) type Wants<'a> = &'a (dyn Fn(&RecordedEvent) -> bool + Sync);

/// Counts and logs the misses of the readers of one node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Misses(Family<Counter>);

/// Checks the pages of one reader.
#[derive(Debug)]
pub(crate) struct MissCheck {
    misses: Misses,
    kind: &'static str,
    name: &'static str,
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
        MissCheck { misses: self.clone(), kind, name, expects_all: None }
    }

    /// Reports a wait of `saga` that began after events of `stream` were forgotten.
    pub(crate) fn report_saga(&self, node: &NodeContext, saga: &str, stream: &StreamName) {
        self.0.get_or_create(&[("kind", "saga"), ("name", "")]).inc();
        let what = "may have missed the event that it waits for: earlier events of the stream are forgotten; \
                    check the saga, and choose a longer `ended`";
        tracing::warn!(target: LOG_TARGET, saga, %stream, "the saga {what}");
        let finding = FindingCode::SagaMissedEvents.finding(format!("saga {saga} {what}"));
        node.findings.raise(finding);
    }
}

impl MissCheck {
    /// Reports a miss if the page of a view that begins `after` lacks a forgotten event. Only the view knows the
    /// categories of its events, so it tells by `has_forgotten`.
    pub(crate) async fn view_page(
        &mut self,
        journal: &dyn Journal,
        after: Offset,
        has_forgotten: impl Future<Output = Result<bool, Fault>>,
    ) {
        if self.may_miss(journal, after) {
            self.report(has_forgotten.await, after, None);
        }
    }

    /// As [`selected_page`](Self::selected_page). A miss is also a finding, since no state of a subscriber shows it.
    /// The names of compacted events are gone, so those count only if they `may_be_own`.
    pub(crate) async fn subscribed_page(
        &mut self,
        node: &NodeContext,
        range: (Offset, Offset),
        wants: Wants<'_>,
        may_be_own: impl Future<Output = bool>,
    ) {
        if !self.selected_page(&*node.journal, range, None, wants).await {
            return;
        }
        let has = match node.journal.has_forgotten(range, &|_| false).await {
            Ok(false) => "has",
            Ok(true) if may_be_own.await => "may have",
            Ok(true) => return,
            Err(_) => "may have",
        };
        let name = self.name;
        let text = format!(
            "subscriber `{name}` {has} missed events that were forgotten before it read them; check its work for the \
             ended streams, and choose a longer `ended`"
        );
        let finding = FindingCode::SubscriberMissedEvents.finding(text).with("subscriber", name);
        node.findings.raise(finding);
    }

    /// Reports a miss if the page `(after, upto]` lacks a forgotten event for which `wants` is true. All such events
    /// are in `stream`. Returns true if it has reported a miss.
    pub(crate) async fn selected_page(
        &mut self,
        journal: &dyn Journal,
        (after, mut upto): (Offset, Offset),
        stream: Option<&StreamName>,
        wants: Wants<'_>,
    ) -> bool {
        if !self.may_miss(journal, after) {
            return false;
        }
        if let Some(stream) = stream
            && let Ok(mark) = journal.record(&KeptFrom::key(stream)).await
        {
            let kept = mark.and_then(|mark| KeptFrom::decode(&mark.value));
            upto = upto.min(kept.unwrap_or_default().offset);
        }
        self.report(journal.has_forgotten((after, upto), wants).await, after, stream)
    }

    /// False if nothing is forgotten `after`, or the reader does not expect all events.
    fn may_miss(&mut self, journal: &dyn Journal, after: Offset) -> bool {
        if after >= journal.forgotten_upto() {
            self.expects_all = Some(after > Offset::ZERO);
            return false;
        }
        *self.expects_all.get_or_insert(after > Offset::ZERO)
    }

    /// Returns true if it has reported a miss. A read error counts as one.
    fn report(
        &mut self,
        has_forgotten: Result<bool, Fault>,
        after: Offset,
        stream: Option<&StreamName>,
    ) -> bool {
        if has_forgotten.unwrap_or_else(|fault| fault.code() != FaultCode::ShuttingDown) {
            self.expects_all = Some(false);
            let Self { kind, name, .. } = *self;
            self.misses.0.get_or_create(&[("kind", kind), ("name", name)]).inc();
            tracing::warn!(target: LOG_TARGET,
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
