//! Returns pages of the sagas that pass a [`SagaFilter`].
//!
//! Open sagas are found by [their records](super::record_scan). An ended saga has no record, so a search that includes
//! ended sagas reads [the history](super::history_scan) instead. Each search has a budget of time. When that is spent,
//! the search returns what it has found, and says where the next page begins.

use catga_vocabulary::{Context, Fault};

use super::awaited::awaited;
use super::record_scan::ScanEnd;
use super::summary::summarize;
use crate::base::race::yield_now;
use crate::base::unknown_name::check_known;
use crate::sagas::{FoundSaga, FoundSagas, SagaFilter, SagaId, SagaRecord, Sagas};

/// The most sagas on a page.
pub(super) const ITEMS_MAX: usize = 1000;

/// A page gets up to this many of the matches found, even after the time is spent. Otherwise a scan could use up all
/// its time finding matches, and then return none of them.
const ITEMS_MIN: usize = 100;

/// Returns true once the time for a search has run out.
pub(super) type IsSpent<'a> = &'a (dyn Fn() -> bool + Sync);

impl Sagas<'_> {
    /// Waits until this node has applied everything that the cluster had recorded when this was called.
    ///
    /// # Errors
    /// When no leader confirms how much the cluster has recorded.
    pub async fn catch_up(self) -> Result<(), Fault> {
        self.0.scheduler.node.current_journal().await.map(drop)
    }

    /// Reads a page of at most `limit` sagas that pass `filter`, until `is_spent` returns true. `from` is empty, or the
    /// `next` of the previous page.
    ///
    /// This reads what this node has applied. Call [`catch_up`](Self::catch_up) first to see the latest state.
    ///
    /// # Errors
    /// When the journal cannot be read, `from` comes from another kind of search, or [`SagaFilter::seen`] comes from
    /// another journal. Also when the command is no saga of this node, and nothing is found.
    pub async fn find(
        self,
        filter: &SagaFilter,
        from: &str,
        limit: usize,
        is_spent: IsSpent<'_>,
    ) -> Result<FoundSagas, Fault> {
        let limit = limit.clamp(1, ITEMS_MAX);
        let page = if filter.includes_ended() {
            self.find_in_history(filter, from, limit, is_spent).await?
        } else {
            self.find_open(filter, from, limit, is_spent).await?
        };
        if from.is_empty() && page.items.is_empty() && page.next.is_none() {
            self.check_command(filter)?;
        }
        Ok(page)
    }

    /// Fails if the command of `filter`, which has found nothing, is no saga of this node.
    pub(super) fn check_command(self, filter: &SagaFilter) -> Result<(), Fault> {
        let Some(command) = &filter.command else { return Ok(()) };
        check_known("saga", command, self.0.scheduler.catalog.sagas())
    }

    async fn find_open(
        self,
        filter: &SagaFilter,
        from: &str,
        limit: usize,
        is_spent: IsSpent<'_>,
    ) -> Result<FoundSagas, Fault> {
        let (sagas, mut page) = self.find_records(filter, from, limit, is_spent).await?;
        for (id, record) in &sagas {
            // Each item takes further reads, so the time may also run out here.
            if page.items.len() >= ITEMS_MIN && is_spent() {
                return Ok(FoundSagas { next: Some(id.name().into()), complete: false, ..page });
            }
            let matched = self.match_in_run(filter, id, record).await?;
            page.items.push(FoundSaga { matched, ..self.item_of_open(id, record).await? });
            yield_now().await;
        }
        Ok(page)
    }

    /// Finds the open sagas for one page. Returns their records, and the page with its `items` still empty.
    pub(super) async fn find_records(
        self,
        filter: &SagaFilter,
        from: &str,
        limit: usize,
        is_spent: IsSpent<'_>,
    ) -> Result<(Vec<(SagaId, SagaRecord)>, FoundSagas), Fault> {
        if Context::current().tenant.is_some() {
            return Err(Fault::denied(
                "a list of sagas has all tenants, so the call of a tenant cannot read it",
            ));
        }
        let texts = &self.0.scheduler.node.error_texts;
        let mut sagas = Vec::new();
        let mut visit = |name: &str, record: &SagaRecord| {
            // Only the summary's `cause` (the id of the saga's group) is needed here. It does not depend on `is_held`,
            // so do not look up whether the saga waits for `resume` after a restore.
            let is_held = false;
            let cause = || summarize(&SagaId::named(name), record, is_held, texts).cause;
            let has_wanted_cause =
                filter.cause.is_none() || (record.has_trouble() && filter.cause == cause());
            if has_wanted_cause {
                // The scan goes on to the first match beyond the limit, which becomes the start of the next page.
                if sagas.len() == limit {
                    return false;
                }
                sagas.push((SagaId::named(name), record.clone()));
            }
            true
        };
        let ScanEnd { next, examined } =
            self.scan_records(filter, from, is_spent, &mut visit).await?;

        let complete = next.is_none() || sagas.len() == limit;
        Ok((sagas, FoundSagas { next, complete, examined, ..FoundSagas::default() }))
    }

    /// Builds the page entry for an open saga. The caller sets `matched`.
    pub(super) async fn item_of_open(
        self,
        id: &SagaId,
        record: &SagaRecord,
    ) -> Result<FoundSaga, Fault> {
        let scheduler = &self.0.scheduler;
        let is_held = scheduler.holds(record.incarnation).await?;
        let summary = summarize(id, record, is_held, &scheduler.node.error_texts);
        let awaits = awaited(scheduler.journal(), id, record).await?;
        Ok(FoundSaga {
            summary,
            ended: None,
            outcome: None,
            answer_code: None,
            awaits,
            matched: None,
        })
    }
}
