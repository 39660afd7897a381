//! Finds open sagas in their records and ended ones in the history, and groups the open ones by cause.

use std::cmp::Reverse;

use catga_core::sorted::{VecMap, sort_by_key};
use catga_core::{Fault, Offset, RecordedEvent, Timestamp};
use catga_host::BoxFuture;
use catga_journal::{Filter, Search};
use serde::Serialize;

use super::event::{ANSWERED, ENDED, SagaChange, SagaEvent, StoredResult};
use super::status::{code_of, outcome_of};
use super::{PREFIX, SagaId, SagaRecord, SagaState, SagaSummary, Sagas, SagasSeen};
use crate::base::race::yield_now;
use crate::command::sends::ids::saga_stream;
use crate::jobs::agenda::listing::{RecordScan, ScannedRecord};

/// The most sagas of a page.
const ITEMS_MAX: usize = 1000;

/// The most causes that a scan tells apart, and the most that it returns.
const CAUSES_MAX: usize = 10_000;
const GROUPS_MAX: usize = 100;

/// The number of events in one read.
const EVENTS: usize = 64;

/// Which sagas [`Sagas::find`] and [`Sagas::groups`] read. The default is all that have not ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SagaFilter {
    /// Their state.
    pub state: Option<SagaState>,
    /// The name of their command.
    pub command: Option<String>,
    /// The beginning of their keys.
    pub key: String,
    /// The id of their [`SagaGroup`].
    pub cause: Option<String>,
    /// Only those that were blocked or failing at this [moment](SagaGroup::seen), and have not moved on since.
    pub seen: Option<SagasSeen>,
}

/// A page of sagas: open ones by name, ended ones newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct FoundSagas {
    /// At most 1,000 sagas.
    pub items: Vec<FoundSaga>,
    /// Where the next page begins; none after the last page.
    pub next: Option<String>,
    /// False if the time ran out before the page was full.
    pub complete: bool,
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
type IsSpent<'a> = &'a (dyn Fn() -> bool + Sync);

type Groups = VecMap<String, Box<SagaGroup>>;

impl<'a> Sagas<'a> {
    /// Waits until this node has all that the cluster had recorded at the call.
    ///
    /// # Errors
    /// When no leader confirms that.
    pub async fn catch_up(self) -> Result<(), Fault> {
        self.0.node.current_journal().await.map(drop)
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
        if filter.state == Some(SagaState::Ended) {
            return self.find_ended(filter, from, limit, is_spent).await;
        }
        let (node, is_resumed) = (&self.0.node, self.0.is_resumed().await?);
        let mut found = FoundSagas { complete: true, ..FoundSagas::default() };
        let mut visit = |job: &str, record: &SagaRecord| {
            if filter.cause.is_some() && !record.has_trouble() {
                return true;
            }
            let is_held = !is_resumed && record.incarnation != node.journal.incarnation();
            let summary = SagaSummary::of(&SagaId::of_job(job), record, is_held, &node.error_texts);
            if filter.cause.is_none() || filter.cause == summary.cause {
                if found.items.len() == limit {
                    return false;
                }
                found.items.push(FoundSaga {
                    summary,
                    ended: None,
                    outcome: None,
                    answer_code: None,
                });
            }
            true
        };
        found.next = self.scan(filter, from, is_spent, &mut visit).await?;
        found.complete = found.next.is_none() || found.items.len() == limit;
        Ok(found)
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
        let texts = &self.0.node.error_texts;
        let seen = SagasSeen::now(&self.0.commands);
        let (mut counts, mut is_cut) = (Vec::<SagaCount>::new(), false);
        let mut groups = Groups::new();
        let mut visit = |job: &str, record: &SagaRecord| {
            let (command, state) = (job.split('/').next().unwrap_or_default(), record.state());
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
        let is_whole = self.scan(filter, "", is_spent, &mut visit).await?.is_none();
        let mut groups: Vec<_> = groups.into_values().map(|it| *it).collect();
        sort_by_key(&mut groups, |group| (group.state == "failing", Reverse(group.count)));
        let complete = is_whole && !is_cut && groups.len() <= GROUPS_MAX;
        groups.truncate(GROUPS_MAX);
        for counted in &mut counts {
            counted.command = SagaId::of_job(&counted.command).parts().0;
        }
        Ok(SagaGroups { counts, groups, complete })
    }

    /// Visits the records with the state, the command, the key and the moment of `filter`, until `visit` returns
    /// false. Returns the first saga that it has not dealt with.
    fn scan(
        self,
        filter: &'a SagaFilter,
        from: &'a str,
        is_spent: IsSpent<'a>,
        visit: &'a mut (dyn FnMut(&str, &SagaRecord) -> bool + Send),
    ) -> BoxFuture<'a, Result<Option<String>, Fault>> {
        Box::pin(async move {
            let journal = self.0.journal();
            filter.seen.map_or(Ok(()), |seen| seen.check(journal))?;
            let escaped = |command: &str| {
                saga_stream(command, &filter.key, None).as_str()[PREFIX.len()..].to_owned()
            };
            let only = filter.command.as_deref().map(escaped);
            let first = escaped("");
            let key = first.trim_start_matches('/');
            let mut scan =
                RecordScan::new(journal, PREFIX, from.max(only.as_deref().unwrap_or("")));
            let mut is_first = true;
            while let Some(saga) = scan.next::<SagaRecord>().await? {
                let ScannedRecord { name, record, .. } = &saga;
                if only.as_ref().is_some_and(|only| !name.starts_with(only)) {
                    break;
                }
                // Each page makes progress.
                if !std::mem::take(&mut is_first) && is_spent() {
                    return Ok(Some(saga.name));
                }
                let (command, rest) = name.split_once('/').unwrap_or((name, ""));
                if !rest.starts_with(key) {
                    // Jumps to the keys with the prefix, or past this command: `0` follows `/`.
                    let next = if rest < key { ["/", key] } else { ["0", ""] };
                    scan = RecordScan::new(journal, PREFIX, &[command, next[0], next[1]].concat());
                } else if filter.state.is_none_or(|it| it == record.state()) {
                    let is_seen = match filter.seen {
                        Some(seen) => seen.includes(journal, &saga).await?,
                        None => true,
                    };
                    if is_seen && !visit(name, record) {
                        return Ok(Some(saga.name));
                    }
                }
            }
            Ok(None)
        })
    }

    async fn find_ended(
        self,
        filter: &SagaFilter,
        from: &str,
        limit: usize,
        is_spent: IsSpent<'_>,
    ) -> Result<FoundSagas, Fault> {
        let journal = self.0.journal();
        let mut before = match from {
            "" => journal.applied().get().next(),
            from => Offset(from.parse().map_err(|_| {
                Fault::invalid(format!("`{from}` is not the `next` of a page of ended sagas"))
            })?),
        };
        let (mut search, mut items) = (Search::default(), Vec::new());
        search.names = vec![ENDED.into()];
        'pages: while before.0 > 1 {
            let skipped = journal.skip_before(before, &search);
            let page = journal.page_before(skipped, &Filter::Names(&[ENDED]), EVENTS).await?;
            for event in &page.events {
                let offset = event.meta.position.offset;
                // A page has all the sagas of an effect, or none.
                if items.len() >= limit && offset < before {
                    break 'pages;
                }
                items.extend(self.ended(filter, event).await?);
                before = offset;
            }
            before = page.upto;
            if before.0 > 1 && (items.len() >= limit || is_spent()) {
                break;
            }
            yield_now().await;
        }
        let next = (before.0 > 1).then(|| before.0.to_string());
        Ok(FoundSagas { complete: next.is_none() || items.len() >= limit, items, next })
    }

    /// The saga that ends with `event`, if it passes the `filter`.
    async fn ended(
        self,
        filter: &SagaFilter,
        event: &RecordedEvent,
    ) -> Result<Option<FoundSaga>, Fault> {
        let stream = &event.meta.stream;
        let Some(id) = stream.as_str().strip_prefix(PREFIX).map(SagaId::of_job) else {
            return Ok(None);
        };
        let (command, key, _) = id.parts();
        if filter.command.as_ref().is_some_and(|it| *it != command)
            || !key.starts_with(&filter.key)
            || filter.cause.is_some()
            || filter.seen.is_some()
        {
            return Ok(None);
        }
        let SagaEvent { at_ms, summary, .. } = SagaEvent::of(event)?;
        let record = SagaRecord {
            version: event.meta.version,
            began_ms: summary.map_or(at_ms, |it| it.began_ms),
            ..SagaRecord::default()
        };
        let summary = SagaSummary::of(&id, &record, false, &self.0.node.error_texts);
        let answer = self.answer_before(event).await?;
        Ok(Some(FoundSaga {
            summary: SagaSummary { state: SagaState::Ended, actions: Vec::new(), ..summary },
            ended: Some(Timestamp::from_millis(at_ms)),
            outcome: answer.as_ref().map(outcome_of),
            answer_code: answer.and_then(|it| code_of(&self.0.catalog, Some(&command), &it)),
        }))
    }

    /// Only compensations are between the answer and the `end`.
    async fn answer_before(self, end: &RecordedEvent) -> Result<Option<StoredResult>, Fault> {
        let answered = self.last_before(end, &|event| Ok(&*event.name == ANSWERED)).await?;
        let Some(answered) = answered else { return Ok(None) };
        Ok(match SagaEvent::of(&answered)?.change {
            Some(SagaChange::Answered(answer)) => Some(answer),
            _ => None,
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
        let (command, code, since) = (saga.command.clone(), saga.code.clone(), saga.blocked);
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
