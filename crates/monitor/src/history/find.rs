//! Finds what an id stands for.
//!
//! A search begins with shortcuts, such as the id as a key. Then three scans go on, page by page: the jobs, the sagas,
//! and the other events. The scan of the sagas is far ahead of the last one, since the summaries have their words.
//!
//! A search for sagas skips most of the history, and does not count the sagas that it has skipped:
//!
//! - By key, it reads only the sagas with that key. If more than 256 keys have the wanted beginning, the first page of
//!   a list has the sagas with exactly that key, and the later pages read the history. When `/cluster/history/find`
//!   finds a saga by its key, it answers at once, and its `next` leads to the other matches. The command `history find`
//!   reads that next page too, and the dashboard goes on while it has at most 20 matches.
//! - By a value or a caller, it reads only the parts of the history that have all words of the text. That needs a
//!   journal on disk. After an upgrade, such searches are slow until the node has read its history once, in the
//!   background.

use std::collections::BTreeSet;

use catga_host::BoxFuture;
use catga_journal::{EffectSearch, Filter, Search};
use catga_operator_api::history::{FoundIds, StreamHead};
use catga_runtime::{FoundSaga, Node, SagaFilter, SagaScope, SearchText, Trails, payload_json};
use catga_vocabulary::{Fault, MessageId, Offset, Position, RecordedEvent, SessionId, StreamName};

use super::find_cursor::FindCursor;
use super::streams::{PAGE, recent_streams};
use crate::ScanBudget;

/// The number of matches at which each part of a page ends.
const ITEMS_MAX: usize = 50;

/// A first page that has found a saga by its key takes only one of this many parts of its time, which is 40 ms.
const PARTS_AFTER_KEY: u32 = 20;

/// The number of effects after an event within which a saga that it causes is expected to begin.
const NEAR: u64 = 500;

/// The prefix of the records of jobs.
const SENDS: &str = "catga.send/";

/// Searches the jobs and the history for `id`. `from` is empty, or the `next` of the former page.
///
/// The first page also tries the shortcuts: `id` as a key, and open sagas. `categories` are tried besides those that
/// the program declares or has used lately. If a saga has the key `id`, the first page returns at once.
///
/// # Errors
/// When the journal cannot be read, or `from` is of another list.
pub fn find_id<'a>(
    node: &'a Node,
    id: &'a str,
    from: &'a str,
    categories: Vec<String>,
    budget: &'a ScanBudget,
) -> BoxFuture<'a, Result<FoundIds, Fault>> {
    Box::pin(async move {
        let found =
            FoundIds { complete: true, shard: node.exports().shard(), ..FoundIds::default() };
        let mut search = IdSearch { node, found };
        let text = SearchText::new(id);
        let bare = SearchText::bare(id);
        let is_start = from.is_empty() || from == FoundIds::AFTER_KEY;
        if is_start {
            let mut keys = SearchText::spellings(id);
            keys.sort();
            keys.dedup();
            search.add_sagas(node.sagas().with_keys(&keys, ITEMS_MAX).await?);
        }
        let is_short = from.is_empty() && !search.found.sagas.is_empty();
        let budget = &budget.part(if is_short { PARTS_AFTER_KEY } else { 1 });

        let mut cursor = if is_start {
            search.add_keys(id, categories, &budget.part(16)).await?;
            search.add_message(bare, &budget.part(2)).await?;
            if !is_short {
                search.add_open_sagas(bare, &budget.part(2)).await?;
            }
            search.add_correlated(bare, &budget.part(4)).await?;
            FindCursor::start(node.position().offset)
        } else {
            FindCursor::parse(from)?
        };
        search.add_scans(&text, &mut cursor, budget).await?;

        let mut found = search.found;
        found.next = cursor.text();
        found.complete &= found.next.is_none();
        // The shortcuts have had little time, and may have missed an old correlation id or an open saga.
        if is_short && !found.complete {
            found.next = Some(FoundIds::AFTER_KEY.to_owned());
        }
        // A key such as `17-2-5` reads as a position too.
        let is_other =
            !found.streams.is_empty() || !found.sagas.is_empty() || !found.events.is_empty();
        // The id of an event and the `seen` of a group are a position and a number.
        let numbered = bare.rsplit_once('.').filter(|(_, number)| number.parse::<u64>().is_ok());
        let position =
            numbered.map_or(bare, |(position, _)| position).to_lowercase().parse::<Position>().ok();
        let position = position
            .filter(|position| !is_other || position.incarnation == node.position().incarnation);
        if is_start && found.position.is_none() {
            found.position = position.map(|position| position.to_string());
        }
        Ok(found)
    })
}

fn message_id(text: &str) -> Option<MessageId> {
    let (session, sequence) = text.split_once('.')?;
    Some(MessageId::new(SessionId(session.parse().ok()?), sequence.parse().ok()?))
}

/// One page of a search, while it is being filled.
struct IdSearch<'n> {
    node: &'n Node,
    found: FoundIds,
}

impl IdSearch<'_> {
    /// Divides the time among the scans that have not ended, and moves `cursor` past what they have read.
    async fn add_scans(
        &mut self,
        text: &SearchText,
        cursor: &mut FindCursor,
        budget: &ScanBudget,
    ) -> Result<(), Fault> {
        self.add_jobs(text, &mut cursor.job, &budget.part(4)).await?;
        let for_events = budget.part(if cursor.has_sagas() { 4 } else { 1 });
        self.add_events(text, cursor, &for_events).await?;
        if !cursor.has_sagas() {
            return Ok(());
        }

        let mut filter = SagaFilter::default();
        filter.scope = SagaScope::All;
        filter.text = Some(text.clone());
        let for_sagas = budget.part(if self.found.streams.is_empty() { 1 } else { 2 });
        let from = cursor.sagas.0.to_string();
        let page =
            self.node.sagas().find(&filter, &from, ITEMS_MAX, &|| for_sagas.is_spent()).await?;
        cursor.sagas = Offset(page.next.and_then(|next| next.parse().ok()).unwrap_or(0));
        self.found.examined = page.examined;
        self.add_sagas(page.items);
        if cursor.has_sagas() {
            // The history is searched only as far as the slower scan has come. These times sort as texts.
            self.found.back_to =
                self.found.back_to.take().max(page.back_to.map(|time| time.to_string()));
        }
        // Even a scan that has ended misses the saga of `order/1014`, whose input has only `1014`.
        self.add_sagas_near_streams(budget).await
    }

    async fn add_keys(
        &mut self,
        id: &str,
        mut categories: Vec<String>,
        budget: &ScanBudget,
    ) -> Result<(), Fault> {
        categories.extend(recent_streams(self.node, None, budget).await?.categories);
        let mut names = Vec::new();
        let keys = categories
            .iter()
            .map(String::as_str)
            .chain(SENDS.strip_suffix('/'))
            .map(|category| (category, id));
        for (category, key) in
            keys.chain(id.split_once('/')).chain(SearchText::bare(id).split_once('/'))
        {
            for key in SearchText::spellings(key) {
                names.extend(StreamName::readings(category, &key));
            }
        }
        let journal = Trails(self.node).journal();
        for name in &BTreeSet::from_iter(names) {
            if let Some(send) = name.as_str().strip_prefix(SENDS) {
                self.found.sends.extend(journal.record(name).await?.map(|_| send.to_owned()));
            }
            let last = journal.stream_page_before(name, Offset(u64::MAX), 1).await?;
            self.found.streams.extend(last.events.first().map(StreamHead::from));
        }
        Ok(())
    }

    async fn add_message(&mut self, id: &str, budget: &ScanBudget) -> Result<(), Fault> {
        let Some(id) = message_id(id) else { return Ok(()) };
        let applied = self.node.position();
        // The id of a session is the offset at which it was opened.
        let mut search = EffectSearch::between(Offset(id.session.0), applied.offset);
        search.is_back = true;
        search.ids.insert(id);
        while !search.is_done() && !budget.is_spent() {
            if let Some(effect) = Trails(self.node).journal().find_effect(&mut search).await? {
                self.found.position =
                    Some(Position { offset: effect.offset, ..applied }.to_string());
                return Ok(());
            }
        }
        self.found.complete &= search.is_done();
        Ok(())
    }

    /// Takes only a part of the time, so that a million open sagas do not hide the newest. The history has them too.
    async fn add_open_sagas(&mut self, id: &str, budget: &ScanBudget) -> Result<(), Fault> {
        let mut open = SagaFilter::default();
        let mut of_group = SagaFilter::default();
        open.text = Some(SearchText::new(id));
        let mut keyed = open.clone();
        let mut troubled = open.clone();
        keyed.key = id.to_owned();
        troubled.scope = SagaScope::Troubled;
        let group = id
            .split(':')
            .next()
            .filter(|group| group.len() == 16 && u64::from_str_radix(group, 16).is_ok());
        of_group.cause = group.map(str::to_lowercase);
        for filter in &[of_group, troubled, keyed, open][usize::from(group.is_none())..] {
            let budget = budget.part(4);
            let page = self.node.sagas().find(filter, "", ITEMS_MAX, &|| budget.is_spent()).await?;
            self.found.complete &= filter.cause.is_none() || page.next.is_none();
            self.add_sagas(page.items);
        }
        Ok(())
    }

    /// Looks for sagas around the first and the last event of each found stream.
    async fn add_sagas_near_streams(&mut self, budget: &ScanBudget) -> Result<(), Fault> {
        let mut near = SagaFilter::default();
        for head in self.found.streams.clone() {
            let name = StreamName::from_stored(head.stream.as_str());
            near.scope = SagaScope::All;
            near.text = Some(SearchText::new(&name.key()));
            let page = Trails(self.node).journal().stream_page(&name, Offset::ZERO, 1).await?;
            let first = page.events.first().map(|event| event.meta.position);
            for at in first.into_iter().chain(head.position.parse().ok()) {
                let from = (at.offset.0 + NEAR).to_string();
                let part = budget.part(5);
                let page =
                    self.node.sagas().find(&near, &from, ITEMS_MAX, &|| part.is_spent()).await?;
                self.add_sagas(page.items);
            }
        }
        Ok(())
    }

    fn add_sagas(&mut self, mut sagas: Vec<FoundSaga>) {
        for FoundSaga { summary: known, .. } in &self.found.sagas {
            let name = (&known.command, &known.key, &known.principal);
            sagas.retain(|saga| {
                (&saga.summary.command, &saga.summary.key, &saga.summary.principal) != name
            });
        }
        self.found.sagas.extend(sagas);
    }

    /// Moves `next` past the jobs that it has read.
    async fn add_jobs(
        &mut self,
        text: &SearchText,
        next: &mut Option<String>,
        budget: &ScanBudget,
    ) -> Result<(), Fault> {
        while let Some(from) =
            next.take_if(|_| self.found.sends.len() < ITEMS_MAX && !budget.is_spent())
        {
            let page =
                Trails(self.node).journal().records(SENDS, &[SENDS, &from].concat(), 256).await?;
            for (key, record) in &page.records {
                let name = &key.as_str()[SENDS.len()..];
                let input = Trails(self.node).send_input(key, &record.value);
                let has_text = text.is_in(name)
                    || input.is_some_and(|input| text.match_in_json("", &input).is_some());
                if has_text && !self.found.sends.iter().any(|known| known == name) {
                    self.found.sends.push(name.to_owned());
                }
            }
            *next = page.next.and_then(|key| key.strip_prefix(SENDS).map(str::to_owned));
        }
        Ok(())
    }

    /// Searches the events of the program's own streams, and moves `cursor` past those that it has read.
    async fn add_events(
        &mut self,
        text: &SearchText,
        cursor: &mut FindCursor,
        budget: &ScanBudget,
    ) -> Result<(), Fault> {
        let journal = Trails(self.node).journal();
        let mut back_to = None;
        'reads: while cursor.has_events() {
            let page = journal.page_before(cursor.events, &Filter::All, PAGE).await?;
            for event in &page.events {
                // The cursor is an offset, so a full page can end only between two effects.
                if self.found.events.len() >= ITEMS_MAX
                    && event.meta.position.offset < cursor.events
                {
                    break 'reads;
                }
                cursor.events = event.meta.position.offset;
                back_to = Some(event.meta.at);
                self.add_event(text, event);
            }
            cursor.events = page.upto;
            // The time is checked after a read, so that each page makes progress.
            if budget.is_spent() {
                break;
            }
        }
        self.found.back_to = back_to.map(|time| time.to_string());
        Ok(())
    }

    fn add_event(&mut self, text: &SearchText, event: &RecordedEvent) {
        let stream = event.meta.stream.as_str();
        if stream.starts_with("catga.") {
            return;
        }
        let matched = text.match_in_json("event", &payload_json(&event.payload));
        let matched = matched.or_else(|| text.match_in_origin(&event.meta));
        let mut known = self.found.streams.iter().chain(&self.found.events);
        if matched.is_some() && !known.any(|head| head.stream == stream) {
            self.found.events.push(StreamHead { matched, ..event.into() });
        }
    }

    async fn add_correlated(&mut self, id: &str, budget: &ScanBudget) -> Result<(), Fault> {
        let journal = Trails(self.node).journal();
        let mut search = Search::default();
        search.correlation = Some(id.into());
        let mut before = journal.applied().get().next();
        while before > Offset(1) && self.found.correlated.is_none() && !budget.is_spent() {
            let skipped = journal.skip_before(before, &search);
            if skipped < before {
                before = skipped;
                continue;
            }
            let page = journal.page_before(before, &Filter::All, PAGE).await?;
            let event =
                page.events.iter().find(|event| event.meta.correlation == search.correlation);
            self.found.correlated = event.map(StreamHead::from);
            before = page.upto;
        }
        Ok(())
    }
}
