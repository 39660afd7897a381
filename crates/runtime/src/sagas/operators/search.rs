//! Returns pages of the sagas that pass a [`SagaFilter`].
//!
//! Open sagas are found by their records. An ended saga has no record, so a search that includes
//! ended sagas reads the history instead. Each search has a budget of time. When that is spent,
//! the search returns what it has found, and says where the next page begins.
//!
//! # The scan of records
//!
//! The records are sorted by the saga's name, `COMMAND/KEY[/PRINCIPAL]`. So if the filter has a command or a key
//! prefix, the scan can jump over the other records. For example, to find keys that begin with `o-17`, it jumps to
//! `PlaceOrder/o-17`, reads the matches, and then jumps to the next command.
//!
//! # The scan of the history
//!
//! This scan reads backwards. For example, a search for the sagas that have answered with a fault reads the events
//! `catga.saga.answered`, newest first. The `next` of a page is the offset before which the scan continues.
//!
//! Several events of one saga may match. The saga is listed only at the earliest, so that it appears on only one page.
//!
//! The scan skips what cannot match: by the streams of the wanted keys, or else by the journal's
//! summaries of names and [words](super::words).
//!
//! Many keys may begin with the wanted one: among a million numbers, 11,111 begin with `17`. The first page then has
//! only the sagas with exactly that key, and the later pages have the others.
//!
//! # Groups
//!
//! [`Sagas::groups`] counts the open sagas by command and state, and groups the blocked and failing ones by their pattern.
//!
//! A saga is **blocked** if it is paused or stuck, and **failing** while it retries a failed step. Its **pattern** is the
//! text of its error without the parts that differ between sagas, such as ids. For example, if a bank outage has paused
//! a thousand orders, they form one group, and an operator can retry them all at once.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use catga_host::BoxFuture;
use catga_journal::{Filter, Journal, Search, StreamPattern};
use catga_vocabulary::{Fault, Offset, RecordedEvent, StreamName, Timestamp};

use super::awaited::awaited;
use super::seen::{check_seen, seen_now, was_seen};
use super::status::{code_of, outcome_of};
use super::summary::{Trouble, summarize, trouble};
use crate::SearchText;
use crate::base::context::last_event;
use crate::base::race::yield_now;
use crate::base::tenant_rules::refuse_tenant;
use crate::base::unknown_name::check_known;
use crate::command::jobs::ids::{SagaParts, saga_stream};
use crate::command::stored::read;
use crate::sagas::records::event::{ANSWERED, BEGAN, ENDED, SagaChange, SagaEvent};
use crate::sagas::{
    FoundSaga, FoundSagas, PREFIX, SagaCount, SagaFilter, SagaGroup, SagaGroups, SagaId,
    SagaRecord, SagaState, SagaSummary, Sagas, SagasSeen,
};
use crate::scheduler::listing::{RecordScan, ScannedRecord};

/// The most sagas on a page.
pub(super) const ITEMS_MAX: usize = 1000;

/// A page gets up to this many of the matches found, even after the time is spent. Otherwise a scan could use up all
/// its time finding matches, and then return none of them.
const ITEMS_MIN: usize = 100;

/// The number of events in one read.
const EVENTS_PER_READ: usize = 256;

/// A scan reads this much further back than [`SagaFilter::since`]. The nodes' clocks differ, so events are not strictly
/// sorted by time.
const SKEW_MS: u64 = 600_000;

/// Begins the `next` of a search whose first page had the sagas with the whole key.
const AFTER_WHOLE_KEY: &str = "0";

/// The most sagas whose streams a search follows. If more keys have the wanted beginning, it reads the whole history.
const STREAMS_MAX: usize = 256;

/// A scan keeps at most this many groups in memory.
const PATTERNS_MAX: usize = 10_000;

/// At most this many groups are returned.
const GROUPS_MAX: usize = 100;

/// Returns true once the time for a search has run out.
pub(super) type IsSpent<'a> = &'a (dyn Fn() -> bool + Sync);

/// Where a scan has stopped.
pub(super) struct ScanEnd {
    /// The name of the saga at which the next page begins; `None` if the scan has reached the end.
    pub(super) next: Option<String>,
    /// How many records the scan has examined, whether or not they passed the filter.
    pub(super) examined: u64,
}

/// Which part of the history a page reads.
struct Scan {
    /// The page reads back from the effect before this offset.
    start: Offset,
    /// Some if the page reads only these streams.
    keyed: Option<KeyedStreams>,
    /// True if the first page had the sagas with the whole key.
    is_after_whole_key: bool,
}

struct KeyedStream {
    name: StreamName,
    /// The offset of the newest event that the scan has not passed; zero if there is none. It is stale once the scan
    /// has reached it.
    next: Offset,
}

/// The groups by their ids.
type Groups = BTreeMap<String, Box<SagaGroup>>;

impl<'a> Sagas<'a> {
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
    fn check_command(self, filter: &SagaFilter) -> Result<(), Fault> {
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
        refuse_tenant("sagas")?;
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
    async fn item_of_open(self, id: &SagaId, record: &SagaRecord) -> Result<FoundSaga, Fault> {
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

    /// Calls `visit` with the name and the record of each open saga that passes `filter`, beginning at the name `from`.
    ///
    /// The scan stops early when `is_spent` reports that the time is up, or when `visit` returns false. The next page
    /// then begins with the saga that was not taken. [`SagaFilter::cause`] is not checked here; `visit` must do that.
    fn scan_records(
        self,
        filter: &'a SagaFilter,
        from: &'a str,
        is_spent: IsSpent<'a>,
        visit: &'a mut (dyn FnMut(&str, &SagaRecord) -> bool + Send),
    ) -> BoxFuture<'a, Result<ScanEnd, Fault>> {
        Box::pin(async move {
            let journal = self.0.scheduler.journal();
            if let Some(seen) = filter.seen {
                check_seen(seen, journal)?;
            }

            // Stored names have an escaped command and key. Escape the filter's command and key in the same way to
            // compare them.
            let escaped_name = |command: &str| {
                saga_stream(command, &filter.key, None).as_str()[PREFIX.len()..].to_owned()
            };
            let name_prefix = filter.command.as_deref().map(escaped_name);
            let name_without_command = escaped_name("");
            let key_prefix = name_without_command.trim_start_matches('/');

            let first_name = from.max(name_prefix.as_deref().unwrap_or(""));
            let mut scan = RecordScan::new(journal, PREFIX, first_name);
            let mut examined = 0;
            while let Some(saga) = scan.next::<SagaRecord>().await? {
                let ScannedRecord { name, record, .. } = &saga;
                // Stop at the first name without the wanted `COMMAND/KEY` prefix. Names are sorted, so no later one has
                // it.
                if name_prefix.as_ref().is_some_and(|prefix| !name.starts_with(prefix)) {
                    break;
                }
                // Examine at least one record even if the time is already up, so that each page makes progress.
                if examined > 0 && is_spent() {
                    return Ok(ScanEnd { next: Some(saga.name), examined });
                }

                let (command, rest) = name.split_once('/').unwrap_or((name, ""));
                if !rest.starts_with(key_prefix) {
                    let jump_to = if rest < key_prefix {
                        [command, "/", key_prefix].concat()
                    } else {
                        // The scan is past this command's wanted keys, so jump to the next command. Appending `0` does
                        // that: `PlaceOrder0` sorts after every `PlaceOrder/…`, since `0` follows `/` in ASCII.
                        [command, "0"].concat()
                    };
                    scan = RecordScan::new(journal, PREFIX, &jump_to);
                } else if filter.wants_record(record) {
                    // Check `filter.seen` and `filter.text` last, since they may have to read the saga's events.
                    let mut passes = match filter.seen {
                        Some(seen) => was_seen(seen, journal, &saga).await?,
                        None => true,
                    };
                    if passes && filter.text.is_some() {
                        let id = SagaId::named(name);
                        passes = self.match_in_run(filter, &id, record).await?.is_some();
                    }
                    // If `visit` returns false, its page is full, and the next page begins with this saga.
                    if passes && !visit(name, record) {
                        return Ok(ScanEnd { next: Some(saga.name), examined });
                    }
                }
                examined += 1;
            }
            Ok(ScanEnd { next: None, examined })
        })
    }

    /// Searches the events of an open saga's current run for `filter.text`. Returns the first matching field and its
    /// value, or `None` if nothing matches or the filter has no text.
    async fn match_in_run(
        self,
        filter: &SagaFilter,
        id: &SagaId,
        record: &SagaRecord,
    ) -> Result<Option<String>, Fault> {
        if filter.text.is_none() {
            return Ok(None);
        }
        let scheduler = &self.0.scheduler;
        let run = scheduler.journal().stream_after(id.stream(), record.run_start).await?;
        Ok(run.events.iter().find_map(|event| filter.match_in(event, &scheduler.catalog)))
    }

    /// As [`find`](Self::find), for a `filter` that includes ended sagas.
    async fn find_in_history(
        self,
        filter: &SagaFilter,
        from: &str,
        limit: usize,
        is_spent: IsSpent<'_>,
    ) -> Result<FoundSagas, Fault> {
        refuse_tenant("sagas")?;
        let journal = self.0.scheduler.journal();
        let start = match from {
            "" => journal.applied().get().next(),
            from => Offset(from.parse().map_err(|_| {
                Fault::invalid(format!("`{from}` is not the `next` of a page of this search"))
            })?),
        };
        let keyed = KeyedStreams::of_beginning(journal, filter)?;

        if from.is_empty()
            && keyed.is_none()
            && let Some(whole) = KeyedStreams::of_whole_key(journal, filter)?
        {
            // The later pages leave out these sagas, so this page must have all of them, whatever the time.
            let scan = Scan { start, keyed: Some(whole), is_after_whole_key: false };
            let page = self.scan_history(filter, scan, limit + 1, &|| false).await?;
            if (1..=limit).contains(&page.items.len()) {
                let next = Some(format!("{AFTER_WHOLE_KEY}{}", start.0));
                return Ok(FoundSagas { next, ..page });
            }
        }
        let scan = Scan { start, keyed, is_after_whole_key: from.starts_with(AFTER_WHOLE_KEY) };
        self.scan_history(filter, scan, limit, is_spent).await
    }

    async fn scan_history(
        self,
        filter: &SagaFilter,
        Scan { start, mut keyed, is_after_whole_key }: Scan,
        limit: usize,
        is_spent: IsSpent<'_>,
    ) -> Result<FoundSagas, Fault> {
        let journal = self.0.scheduler.journal();
        let names = filter.event_names();

        // `search` lets the journal skip whole ranges that lack these names or words.
        let mut search = Search::default();
        search.names = names.iter().map(|name| (*name).into()).collect();
        search.words = filter.text.as_ref().map(SearchText::word_lists).unwrap_or_default();

        // Never stop while still at `start`, even if the time is spent, so that each page makes progress.
        let must_stop = |before, is_full| before < start && (is_full || is_spent());
        let mut found = FoundSagas::default();
        let mut before = start;
        'reads: while before.0 > 1 && !must_stop(before, found.items.len() >= limit) {
            let skipped = match &mut keyed {
                Some(keyed) => keyed.skip_before(journal, before).await?,
                None => journal.skip_before(before, &search),
            };
            if skipped < before {
                before = skipped;
                yield_now().await;
                continue;
            }
            let page = if keyed.is_some() {
                // Read only the next effect. A filter of names would make the read go on to other sagas.
                journal.page_before(before, &Filter::All, 1).await?
            } else {
                journal.page_before(before, &Filter::Names(names), EVENTS_PER_READ).await?
            };
            for event @ RecordedEvent { name, meta, .. } in &page.events {
                // `next` is an offset, so the scan can stop only between two effects.
                let is_next_effect = meta.position.offset < before;
                if is_next_effect && must_stop(before, found.items.len() >= limit) {
                    break 'reads;
                }
                // The remaining events are too old for the filter, so there is no next page.
                if let Some(since) = filter.since
                    && meta.at.as_millis() + SKEW_MS < since.as_millis()
                {
                    return Ok(FoundSagas { complete: true, ..found });
                }

                if let Some(matched) = filter.match_in(event, &self.0.scheduler.catalog)
                    && let Some(saga) = self.saga_found_by(filter, event).await?
                    && !(is_after_whole_key && saga.summary.key == filter.key)
                {
                    let matched = filter.text.is_some().then_some(matched);
                    found.items.push(FoundSaga { matched, ..saga });
                }

                // Count each saga once. If the scan reads several kinds of event, count only the saga's very first
                // event.
                let counts = match names {
                    [only] => *only == &**name,
                    _ => &**name == BEGAN && meta.version == 1,
                };
                if counts {
                    found.examined += 1;
                }
                before = meta.position.offset;
                found.back_to = Some(meta.at);
            }
            before = page.upto;
            yield_now().await;
        }

        let mark = if is_after_whole_key { AFTER_WHOLE_KEY } else { "" };
        let next = (before.0 > 1).then(|| format!("{mark}{}", before.0));
        let complete = next.is_none() || found.items.len() >= limit;
        Ok(FoundSagas { complete, next, ..found })
    }

    /// Returns the saga of the matching `event`, if that saga passes `filter` and has no earlier matching event.
    async fn saga_found_by(
        self,
        filter: &SagaFilter,
        event: &RecordedEvent,
    ) -> Result<Option<FoundSaga>, Fault> {
        let catalog = &self.0.scheduler.catalog;
        let stream = &event.meta.stream;
        let Some(id) = stream.as_str().strip_prefix(PREFIX).map(SagaId::named) else {
            return Ok(None);
        };

        let SagaParts { command, key, .. } = id.parts();
        let has_wanted_name = filter.command.as_ref().is_none_or(|wanted| *wanted == command)
            && key.starts_with(&filter.key);
        // `cause` and `seen` select a group of blocked or failing sagas. Only the scan of the records (`scan_records`)
        // supports them, so such a filter matches nothing here.
        let asks_for_group = filter.cause.is_some() || filter.seen.is_some();
        if !has_wanted_name || asks_for_group {
            return Ok(None);
        }

        // Skip the saga if an earlier event of it matches too. That check is not needed if the scan reads only answers
        // or only ends, since a saga has one of each.
        let matches = |earlier: &RecordedEvent| Ok(filter.match_in(earlier, catalog).is_some());
        if filter.event_names().len() > 1 && self.last_before(event, &matches).await?.is_some() {
            return Ok(None);
        }

        self.item_of(filter, &id).await
    }

    /// Builds the page entry for an open or ended saga, if it has the state, the start and the outcome that `filter`
    /// wants. The caller sets `matched`.
    async fn item_of(self, filter: &SagaFilter, id: &SagaId) -> Result<Option<FoundSaga>, Fault> {
        let journal = self.0.scheduler.journal();
        let catalog = &self.0.scheduler.catalog;
        let stream = id.stream();

        // A saga that has a record is still open.
        if let Some((_, record)) = read::<SagaRecord>(journal, stream).await? {
            if !filter.wants_record(&record) {
                return Ok(None);
            }
            return self.item_of_open(id, &record).await.map(Some);
        }

        let last = last_event(journal, stream).await?;
        let Some(end) = last.filter(|last| &*last.name == ENDED) else { return Ok(None) };
        let SagaEvent { at_ms: ended_ms, summary: run, .. } = SagaEvent::of(&end)?;
        // A last event without a summary lacks the run's start time. Use the end time instead.
        let began_ms = run.map_or(ended_ms, |run| run.began_ms);

        // An ended saga has no record, so build a placeholder record for the summary.
        let record = SagaRecord { version: end.meta.version, began_ms, ..SagaRecord::default() };
        let is_held = false;
        let summary = summarize(id, &record, is_held, &self.0.scheduler.node.error_texts);

        // This search is short, since only compensations are between the answer and the end.
        let answered = self.last_before(&end, &|event| Ok(&*event.name == ANSWERED)).await?;
        let answered = answered.as_ref().map(SagaEvent::of).transpose()?;
        let answer = match answered.and_then(|event| event.change) {
            Some(SagaChange::Answered(answer)) => Some(answer),
            _ => None,
        };
        let outcome = answer.as_ref().map(outcome_of);
        let has_wanted_outcome = filter.outcome.is_none() || filter.outcome == outcome;
        if !filter.wants_start(began_ms) || !has_wanted_outcome {
            return Ok(None);
        }

        let answer_code =
            answer.and_then(|answer| code_of(catalog, Some(&summary.command), &answer));
        Ok(Some(FoundSaga {
            summary: SagaSummary { state: SagaState::Ended, actions: Vec::new(), ..summary },
            ended: Some(Timestamp::from_millis(ended_ms)),
            outcome: outcome.map(str::to_owned),
            answer_code: answer_code.map(str::to_owned),
            awaits: Vec::new(),
            matched: None,
        }))
    }

    /// The open and ended sagas whose whole key is one of `keys`; at most `limit` of them.
    ///
    /// # Errors
    /// When the journal cannot be read.
    #[doc(hidden)]
    pub async fn with_keys(self, keys: &[String], limit: usize) -> Result<Vec<FoundSaga>, Fault> {
        refuse_tenant("sagas")?;
        let journal = self.0.scheduler.journal();
        let seconds = Vec::from_iter(keys.iter().map(|key| escaped(key)));
        let pattern =
            StreamPattern { prefix: PREFIX, first: None, seconds: &seconds, is_whole: true };

        let mut sagas = Vec::new();
        for stream in journal.stream_names(&pattern, limit)?.unwrap_or_default() {
            let id = SagaId::named(&stream.as_str()[PREFIX.len()..]);
            if let Some(saga) = self.item_of(&SagaFilter::default(), &id).await? {
                let matched = Some(format!("key: {:.200}", saga.summary.key));
                sagas.push(FoundSaga { matched, ..saga });
            }
        }
        Ok(sagas)
    }

    /// Counts and groups the open sagas that pass `filter`, until `is_spent` returns true.
    ///
    /// This reads what this node has applied. Call [`catch_up`](Self::catch_up) first to see the latest state.
    ///
    /// # Errors
    /// When the journal cannot be read, or the command is no saga of this node and nothing is found.
    pub async fn groups(
        self,
        filter: &SagaFilter,
        is_spent: IsSpent<'_>,
    ) -> Result<SagaGroups, Fault> {
        refuse_tenant("sagas")?;
        let texts = &self.0.scheduler.node.error_texts;
        let seen = seen_now(&self.0.scheduler.commands);
        let mut counts = Vec::new();
        let mut groups = Groups::new();
        let mut has_too_many_causes = false;
        let mut visit = |name: &str, record: &SagaRecord| {
            add_to_counts(&mut counts, name, record.state());
            if record.has_trouble() {
                // `is_held` (the saga waits for `resume` after a restore) does not affect the group, so skip that
                // lookup.
                let is_held = false;
                let saga = summarize(&SagaId::named(name), record, is_held, texts);
                has_too_many_causes |= !add_to_group(&mut groups, saga, seen);
            }
            true
        };
        let end = self.scan_records(filter, "", is_spent, &mut visit).await?;
        if counts.is_empty() && end.next.is_none() {
            self.check_command(filter)?;
        }

        let mut groups: Vec<_> = groups.into_values().map(|group| *group).collect();
        groups.sort_by_key(|group| (group.state == "failing", Reverse(group.count)));
        let complete = end.next.is_none() && !has_too_many_causes && groups.len() <= GROUPS_MAX;
        groups.truncate(GROUPS_MAX);

        // The scan used the escaped command names. Unescape them here, once per count rather than once per saga.
        for counted in &mut counts {
            counted.command = SagaId::named(&counted.command).parts().command;
        }
        Ok(SagaGroups { counts, groups, complete })
    }
}

/// A command or a key, as the name of a stream has it.
fn escaped(part: &str) -> String {
    // The name is `catga.saga//PART`.
    saga_stream("", part, None).as_str()[PREFIX.len() + 1..].to_owned()
}

/// The streams of the few sagas whose keys fit a filter. A scan of the history jumps from one of their events to the
/// next.
pub(super) struct KeyedStreams(Vec<KeyedStream>);

impl KeyedStreams {
    /// The sagas whose keys begin with that of `filter`. `None` if it has no key, or too many sagas have such a key.
    fn of_beginning(journal: &dyn Journal, filter: &SagaFilter) -> Result<Option<Self>, Fault> {
        Self::of(journal, filter, false)
    }

    /// As [`of_beginning`](Self::of_beginning), for the sagas that have exactly the key of `filter`.
    fn of_whole_key(journal: &dyn Journal, filter: &SagaFilter) -> Result<Option<Self>, Fault> {
        Self::of(journal, filter, true)
    }

    fn of(
        journal: &dyn Journal,
        filter: &SagaFilter,
        is_whole: bool,
    ) -> Result<Option<Self>, Fault> {
        if filter.key.is_empty() {
            return Ok(None);
        }
        let command = filter.command.as_deref().map(escaped);
        let seconds = [escaped(&filter.key)];
        let pattern = StreamPattern {
            prefix: PREFIX,
            first: command.as_deref(),
            seconds: &seconds,
            is_whole,
        };
        let names = journal.stream_names(&pattern, STREAMS_MAX + 1)?;
        let Some(names) = names.filter(|names| names.len() <= STREAMS_MAX) else { return Ok(None) };
        let streams = names.into_iter().map(|name| KeyedStream { name, next: Offset(u64::MAX) });
        Ok(Some(Self(streams.collect())))
    }

    /// The offset after the newest event of these streams that is before `before`; 1 if there is no such event.
    async fn skip_before(
        &mut self,
        journal: &dyn Journal,
        before: Offset,
    ) -> Result<Offset, Fault> {
        let mut newest = Offset::ZERO;
        for stream in &mut self.0 {
            if stream.next >= before {
                let page = journal.stream_page_before(&stream.name, before, 1).await?;
                stream.next = match page.events.first() {
                    Some(event) => event.meta.position.offset,
                    None => Offset(page.upto.0.saturating_sub(1)),
                };
            }
            newest = newest.max(stream.next);
        }
        Ok(newest.next())
    }
}

/// Counts the saga with the name `name`. The sagas must be counted in the order of their names.
fn add_to_counts(counts: &mut Vec<SagaCount>, name: &str, state: SagaState) {
    let command = name.split('/').next().unwrap_or_default();
    // The sagas arrive sorted by command, so any existing counts for this command are at the end of the list.
    let mut of_command = counts.iter_mut().rev().take_while(|counted| counted.command == command);
    match of_command.find(|counted| counted.state == state) {
        Some(counted) => counted.count += 1,
        None => counts.push(SagaCount { command: command.to_owned(), state, count: 1 }),
    }
}

/// Adds `saga` to the group for its cause. Returns false if a new group is needed but there is no room for it.
fn add_to_group(groups: &mut Groups, saga: SagaSummary, seen: SagasSeen) -> bool {
    let Some(id) = saga.cause.clone() else { return true };
    if let Some(group) = groups.get_mut(&id) {
        group.count += 1;
        // The earlier of the two times, either of which may be unknown.
        group.since = group.since.into_iter().chain(saga.blocked).min();
        return true;
    }
    if groups.len() == PATTERNS_MAX {
        return false;
    }

    if let Some(Trouble { state, cause }) = trouble(&saga) {
        let group = SagaGroup {
            id: id.clone(),
            seen,
            command: saga.command.clone(),
            state: state.to_owned(),
            cause,
            code: saga.code.clone(),
            count: 1,
            since: saga.blocked,
            example: saga,
        };
        groups.insert(id, Box::new(group));
    }
    true
}
