//! Finds open sagas in their records and groups them by cause.

use std::cmp::Reverse;

use catga_core::sorted::{VecMap, sort_by_key};
use catga_core::{Fault, Timestamp};
use catga_host::BoxFuture;
use serde::Serialize;

use super::awaited::awaited;
use crate::base::race::yield_now;
use crate::command::sends::ids::saga_stream;
use crate::sagas::{
    PREFIX, SagaFilter, SagaId, SagaRecord, SagaState, SagaSummary, Sagas, SagasSeen,
};
use crate::scheduler::listing::{RecordScan, ScannedRecord};

/// The most sagas of a page.
pub(super) const ITEMS_MAX: usize = 1000;

/// The number of matches that are listed even without time, so that the scan for them is not lost.
const ITEMS_MIN: usize = 100;

/// The most causes that a scan tells apart, and the most that it returns.
const CAUSES_MAX: usize = 10_000;
const GROUPS_MAX: usize = 100;

/// A page of sagas: by name, or newest first if it may have ended ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct FoundSagas {
    /// At most 1,000 sagas.
    pub items: Vec<FoundSaga>,
    /// Where the next page begins; none after the last page.
    pub next: Option<String>,
    /// False if the time ran out before the page was full.
    pub complete: bool,
    /// The number of sagas that this page has looked at.
    pub examined: u64,
    /// The time back to which it has read the history.
    pub back_to: Option<Timestamp>,
}

/// A saga of [`FoundSagas`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct FoundSaga {
    /// Its name and state.
    #[serde(flatten)]
    pub summary: SagaSummary,
    /// When it ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended: Option<Timestamp>,
    /// The answer of an ended saga: `reply`, `rejection` or `fault`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcome: Option<&'static str>,
    /// The code of that rejection or fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answer_code: Option<&'static str>,
    /// What it waits for: `retry` or the kind of a step, and a name, such as `event order.paid`.
    pub awaits: Vec<String>,
    /// The field and the value that a search has matched.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub matched: Option<String>,
}

/// The open sagas, counted by state and grouped by cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SagaGroups {
    /// By command and state.
    pub counts: Vec<SagaCount>,
    /// The 100 largest groups, blocked ones first.
    pub groups: Vec<SagaGroup>,
    /// False if the time ran out or groups are left out. Each count is then a lower bound.
    pub complete: bool,
}

/// The number of sagas of one command in one state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SagaCount {
    /// The name of the command.
    pub command: String,
    /// The state.
    pub state: SagaState,
    /// The number.
    pub count: u64,
}

/// The sagas of one command that are blocked, or keep failing, for the same cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SagaGroup {
    /// The value for [`SagaFilter::cause`].
    pub id: String,
    /// The value for [`SagaFilter::seen`]. A repair needs it, since other sagas may join the group.
    pub seen: SagasSeen,
    /// The name of the command.
    pub command: String,
    /// `paused`, `stuck`, or `failing` while a step is still retried.
    pub state: &'static str,
    /// The error without numbers, ids and quoted parts.
    pub cause: String,
    /// The code of the rejection or the fault.
    pub code: Option<String>,
    /// The number of sagas.
    pub count: u64,
    /// When the first of them was blocked.
    pub since: Option<Timestamp>,
    /// One of them.
    pub example: SagaSummary,
}

/// Says whether the time of a scan has run out.
pub(super) type IsSpent<'a> = &'a (dyn Fn() -> bool + Sync);

type Groups = VecMap<String, Box<SagaGroup>>;

impl<'a> Sagas<'a> {
    /// Waits until this node has all that the cluster had recorded at the call.
    ///
    /// # Errors
    /// When no leader confirms that.
    pub async fn catch_up(self) -> Result<(), Fault> {
        self.0.scheduler.node.current_journal().await.map(drop)
    }

    /// Reads a page of at most `limit` sagas as this node has them, until `is_spent` returns true. `from` is empty, or
    /// the `next` of the former page.
    ///
    /// # Errors
    /// When the journal cannot be read, `from` is of another list, or `seen` is of another journal.
    pub async fn find(
        self,
        filter: &SagaFilter,
        from: &str,
        limit: usize,
        is_spent: IsSpent<'_>,
    ) -> Result<FoundSagas, Fault> {
        let limit = limit.clamp(1, ITEMS_MAX);
        if filter.includes_ended() {
            return self.find_in_history(filter, from, limit, is_spent, None).await;
        }
        let (sagas, mut found) = self.find_open(filter, from, limit, is_spent).await?;
        for (id, record) in &sagas {
            if found.items.len() >= ITEMS_MIN && is_spent() {
                return Ok(FoundSagas { next: Some(id.job().into()), complete: false, ..found });
            }
            let matched = self.matched(filter, id, record).await?;
            found.items.push(FoundSaga { matched, ..self.listed(id, record).await? });
            yield_now().await;
        }
        Ok(found)
    }

    /// The records of a page, and that page without its items.
    pub(super) async fn find_open(
        self,
        filter: &SagaFilter,
        from: &str,
        limit: usize,
        is_spent: IsSpent<'_>,
    ) -> Result<(Vec<(SagaId, SagaRecord)>, FoundSagas), Fault> {
        let mut sagas = Vec::new();
        let texts = &self.0.scheduler.node.error_texts;
        let mut visit = |job: &str, record: &SagaRecord| {
            let cause = || SagaSummary::of(&SagaId::of_job(job), record, false, texts).cause;
            if filter.cause.is_none() || (record.has_trouble() && filter.cause == cause()) {
                if sagas.len() == limit {
                    return false;
                }
                sagas.push((SagaId::of_job(job), record.clone()));
            }
            true
        };
        let (next, examined) = self.scan(filter, from, is_spent, &mut visit).await?;
        let complete = next.is_none() || sagas.len() == limit;
        Ok((sagas, FoundSagas { next, complete, examined, ..FoundSagas::default() }))
    }

    /// Where the current run of an open saga has the text of `filter`.
    async fn matched(
        self,
        filter: &SagaFilter,
        id: &SagaId,
        record: &SagaRecord,
    ) -> Result<Option<String>, Fault> {
        let Some(_) = filter.text else { return Ok(None) };
        let run = self.0.scheduler.journal().stream_after(id.stream(), record.run_start).await?;
        Ok(run.events.iter().find_map(|it| filter.match_in(it, &self.0.scheduler.catalog)))
    }

    /// An open saga as an item of a page.
    pub(crate) async fn listed(self, id: &SagaId, record: &SagaRecord) -> Result<FoundSaga, Fault> {
        let is_held = self.0.scheduler.holds(record.incarnation).await?;
        let summary = SagaSummary::of(id, record, is_held, &self.0.scheduler.node.error_texts);
        let awaits = awaited(self.0.scheduler.journal(), id, record).await?;
        Ok(FoundSaga {
            summary,
            ended: None,
            outcome: None,
            answer_code: None,
            awaits,
            matched: None,
        })
    }

    /// Counts and groups the open sagas as this node has them, until `is_spent` returns true.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn groups(
        self,
        filter: &SagaFilter,
        is_spent: IsSpent<'_>,
    ) -> Result<SagaGroups, Fault> {
        let texts = &self.0.scheduler.node.error_texts;
        let seen = SagasSeen::now(&self.0.scheduler.commands);
        let mut counts = Vec::<SagaCount>::new();
        let mut is_cut = false;
        let mut groups = Groups::new();
        let mut visit = |job: &str, record: &SagaRecord| {
            let command = job.split('/').next().unwrap_or_default();
            let state = record.state();
            // The records are ordered by command.
            let mut own = counts.iter_mut().rev().take_while(|it| it.command == command);
            match own.find(|it| it.state == state) {
                Some(counted) => counted.count += 1,
                None => counts.push(SagaCount { command: command.to_owned(), state, count: 1 }),
            }
            if record.has_trouble() {
                let saga = SagaSummary::of(&SagaId::of_job(job), record, false, texts);
                is_cut |= !add_to_group(&mut groups, saga, seen);
            }
            true
        };
        let is_whole = self.scan(filter, "", is_spent, &mut visit).await?.0.is_none();
        let mut groups: Vec<_> = groups.into_values().map(|it| *it).collect();
        sort_by_key(&mut groups, |group| (group.state == "failing", Reverse(group.count)));
        let complete = is_whole && !is_cut && groups.len() <= GROUPS_MAX;
        groups.truncate(GROUPS_MAX);
        for counted in &mut counts {
            counted.command = SagaId::of_job(&counted.command).parts().0;
        }
        Ok(SagaGroups { counts, groups, complete })
    }

    /// Visits the records that pass `filter`, whatever their cause, until `visit` returns false. Returns the first saga
    /// that it has not dealt with, and the number of those before it.
    fn scan(
        self,
        filter: &'a SagaFilter,
        from: &'a str,
        is_spent: IsSpent<'a>,
        visit: &'a mut (dyn FnMut(&str, &SagaRecord) -> bool + Send),
    ) -> BoxFuture<'a, Result<(Option<String>, u64), Fault>> {
        Box::pin(async move {
            let journal = self.0.scheduler.journal();
            filter.seen.map_or(Ok(()), |seen| seen.check(journal))?;
            let escaped = |command: &str| {
                saga_stream(command, &filter.key, None).as_str()[PREFIX.len()..].to_owned()
            };
            let only = filter.command.as_deref().map(escaped);
            let first = escaped("");
            let key = first.trim_start_matches('/');
            let mut scan =
                RecordScan::new(journal, PREFIX, from.max(only.as_deref().unwrap_or("")));
            let mut examined = 0;
            while let Some(saga) = scan.next::<SagaRecord>().await? {
                let ScannedRecord { name, record, .. } = &saga;
                if only.as_ref().is_some_and(|only| !name.starts_with(only)) {
                    break;
                }
                // Each page makes progress.
                if examined > 0 && is_spent() {
                    return Ok((Some(saga.name), examined));
                }
                let (command, rest) = name.split_once('/').unwrap_or((name, ""));
                if !rest.starts_with(key) {
                    // Jumps to the keys with the prefix, or past this command: `0` follows `/`.
                    let next = if rest < key { ["/", key] } else { ["0", ""] };
                    scan = RecordScan::new(journal, PREFIX, &[command, next[0], next[1]].concat());
                } else if filter.wants_record(record) {
                    let mut passes = match filter.seen {
                        Some(seen) => seen.includes(journal, &saga).await?,
                        None => true,
                    };
                    if passes && filter.text.is_some() {
                        let id = SagaId::of_job(name);
                        passes = self.matched(filter, &id, record).await?.is_some();
                    }
                    if passes && !visit(name, record) {
                        return Ok((Some(saga.name), examined));
                    }
                }
                examined += 1;
            }
            Ok((None, examined))
        })
    }
}

/// Returns false if there is no room for its group.
fn add_to_group(groups: &mut Groups, saga: SagaSummary, seen: SagasSeen) -> bool {
    let (Some(id), is_full) = (saga.cause.clone(), groups.len() == CAUSES_MAX) else { return true };
    if let Some(group) = groups.get_mut(&id) {
        group.count += 1;
        group.since = group.since.into_iter().chain(saga.blocked).min();
    } else if is_full {
        return false;
    } else if let Some((state, cause)) = saga.trouble() {
        let command = saga.command.clone();
        let code = saga.code.clone();
        let since = saga.blocked;
        let group = SagaGroup {
            id: id.clone(),
            seen,
            command,
            state,
            cause,
            code,
            count: 1,
            since,
            example: saga,
        };
        groups.insert(id, Box::new(group));
    }
    true
}
