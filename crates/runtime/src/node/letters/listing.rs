//! Finds the dead letters of subscribers, tables and sends, and describes each as a [`Letter`].
//!
//! A page and a count both walk over the dead letters in the order of their [`Rank`]. Sends come last, since there may
//! be a million of them, while a subscriber has at most `limits.dead_letters`.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;

use catga_core::{Fault, FaultCode, Offset, Timestamp};
use catga_host::BoxFuture;

use super::id::{EventId, LetterId, Rank};
use super::queue::EventQueue;
use super::{Letter, LetterGroup, LetterKind, Letters};
use crate::base::supervisor::WorkKind;
use crate::command::lineage::Lineage;
use crate::scheduler::listing::{ITEMS_MAX, RecordScan, ScannedRecord};
use crate::sends::stored::StoredSend;
use crate::sends::{PREFIX, SendRecord};
use crate::subscribers::recorded_subscribers;
use crate::{DeadLetter, Listing, Pausable};

/// The most groups that have a cause of their own. Errors may contain words that differ for each dead letter.
const GROUPS_MAX: usize = 1000;

/// Takes each dead letter of a walk, and says whether the walk goes on.
type Visitor<'v> = &'v mut (dyn FnMut(Letter) -> ControlFlow<()> + Send);

impl<'a> Letters<'a> {
    pub(super) fn page(
        self,
        from: &'a str,
        limit: usize,
    ) -> BoxFuture<'a, Result<Listing<Letter>, Fault>> {
        Box::pin(async move {
            let from = if from.is_empty() { None } else { Some(LetterId::parse(from)?.rank()) };
            let mut page = Listing { items: Vec::new(), next: None };
            let mut add = |letter: Letter| {
                if page.items.len() == limit.clamp(1, ITEMS_MAX) {
                    page.next = Some(letter.id);
                    return ControlFlow::Break(());
                }
                page.items.push(letter);
                ControlFlow::Continue(())
            };
            self.walk(from, &mut add).await?;
            Ok(page)
        })
    }

    pub(super) fn count(self) -> BoxFuture<'a, Result<Vec<LetterGroup>, Fault>> {
        Box::pin(async move {
            let mut groups = Groups::default();
            let mut add = |letter: Letter| {
                groups.add(letter);
                ControlFlow::Continue(())
            };
            self.walk(None, &mut add).await?;
            groups.all.sort_by_key(|group| Reverse(group.count));
            Ok(groups.all)
        })
    }

    /// Reads the dead letter `id`, whatever the filters are.
    pub(super) fn find(self, id: LetterId<'a>) -> BoxFuture<'a, Result<Option<Letter>, Fault>> {
        Box::pin(async move {
            let context = &self.node.0.context;
            let journal = context.current_journal().await?;
            let (queue, event) = match id {
                LetterId::Subscriber(event) => {
                    (EventQueue::of_subscriber(self.node, event.source), event)
                }
                LetterId::Table(event) => (EventQueue::of_table(self.node, event.source)?, event),
                LetterId::Send(name) => {
                    let send = StoredSend::read(journal, name).await?;
                    let Some(dead) = send.filter(|send| send.record.is_dead_letter()) else {
                        return Ok(None);
                    };
                    return self.describe_send(name, dead.offset, dead.record).await.map(Some);
                }
            };

            // A restore gives all positions a new incarnation. If the backup ended at offset 100, an old id with the
            // offset 90 still means the same event. One with 110 means a lost event, and not the new event at 110.
            let position = context.position(event.position.offset);
            let lineage = Lineage::read(journal).await?;
            if event.position.partition != position.partition
                || lineage.incarnation_of(event.position) != lineage.incarnation_of(position)
            {
                return Ok(None);
            }

            let letters = events_of(&queue).await?;
            let is_meant =
                |letter: &DeadLetter| letter.position == position && letter.index == event.index;
            Ok(letters.into_iter().find(is_meant).map(|letter| self.describe_event(&queue, letter)))
        })
    }

    /// Gives `visit` each dead letter that passes the filters, from the rank `from` on.
    fn walk<'w>(
        self,
        from: Option<Rank<'w>>,
        visit: Visitor<'w>,
    ) -> BoxFuture<'w, Result<(), Fault>>
    where
        'a: 'w,
    {
        Box::pin(async move {
            let journal = self.node.0.context.current_journal().await?;
            let cause = self.cause.map(str::to_lowercase);
            let mut is_last = |letter: Letter| {
                let is_wanted =
                    cause.as_ref().is_none_or(|text| letter.cause().to_lowercase().contains(text));
                is_wanted && visit(letter).is_break()
            };

            let mut first_send = "";
            let mut may_have_sends = self.has_kind(LetterKind::Send);
            if let Some(Rank::Send(name)) = from {
                first_send = name;
            } else {
                // The journal also knows the subscribers that this node lacks.
                let subscribers = recorded_subscribers(journal).await?;
                let queues = self.queues(&subscribers);
                // If the source is a subscriber or a table, read the sends only if a command has the same name. An
                // unknown source may be a command of another release.
                if let Some(source) = self.source
                    && !queues.is_empty()
                {
                    may_have_sends &= self.node.sends().knows_command(source);
                }
                for queue in queues {
                    if Some(last_rank_of(&queue)) < from {
                        continue;
                    }
                    let mut letters = events_of(&queue).await?;
                    letters.retain(|letter| Some(id_of(&queue, letter).rank()) >= from);
                    letters.sort_by_key(|letter| (letter.position.offset, letter.index));
                    for letter in letters {
                        if is_last(self.describe_event(&queue, letter)) {
                            return Ok(());
                        }
                    }
                }
            }

            if !may_have_sends {
                return Ok(());
            }
            let mut sends = RecordScan::new(journal, PREFIX, first_send);
            while let Some(ScannedRecord { name, offset, record }) =
                sends.next::<SendRecord>().await?
            {
                let is_wanted = record.is_dead_letter() && self.has_source(&record.command.name);
                if is_wanted && is_last(self.describe_send(&name, offset, record).await?) {
                    break;
                }
            }
            Ok(())
        })
    }

    /// The queues that pass the filters, in the order of their ranks. `recorded` are the subscribers with a cursor.
    fn queues<'q>(self, recorded: &'q [String]) -> Vec<EventQueue<'q>>
    where
        'a: 'q,
    {
        let node = self.node;
        let own = node.0.subscriptions.cluster_wide_names();
        let subscribers = BTreeSet::from_iter(own.chain(recorded.iter().map(String::as_str)));
        let mut queues =
            Vec::from_iter(subscribers.iter().map(|name| EventQueue::of_subscriber(node, name)));

        // The list of a table waits until the table has caught up. So skip the tables without dead letters, or each
        // table that is being rebuilt would delay the whole list.
        let failing = node.0.tables.dead_letters().filter(|(_, count)| *count > 0);
        let tables = BTreeSet::<&str>::from_iter(failing.map(|(name, _)| name));
        queues.extend(tables.iter().filter_map(|name| EventQueue::of_table(node, name).ok()));

        queues.retain(|queue| self.has_source(queue.name()) && self.has_kind(self.kind_of(queue)));
        queues
    }

    fn has_kind(self, kind: LetterKind) -> bool {
        self.kinds.is_empty() || self.kinds.contains(&kind)
    }

    fn has_source(self, name: &str) -> bool {
        self.source.is_none_or(|source| source == name)
    }

    fn kind_of(self, queue: &EventQueue<'_>) -> LetterKind {
        if queue.is_table() {
            return LetterKind::Table;
        }
        let mut own = self.node.0.subscriptions.cursor_keys();
        match own.find(|(_, name, _)| *name == queue.name()) {
            Some((WorkKind::Inbox, ..)) => LetterKind::Inbox,
            Some((WorkKind::Outbox, ..)) => LetterKind::Outbox,
            _ => LetterKind::Subscriber,
        }
    }

    /// True if an operator has paused the work `name`, or this node holds its jobs.
    fn is_held(self, kind: Pausable, name: &str) -> bool {
        self.node.0.context.supervisor.is_held()
            || self.node.0.commands.pauses.is_held()
            || self.node.0.commands.pauses.is_paused(kind, name)
    }

    fn describe_event(self, queue: &EventQueue<'_>, letter: DeadLetter) -> Letter {
        Letter {
            id: id_of(queue, &letter).to_string(),
            kind: self.kind_of(queue),
            source: queue.name().to_owned(),
            retrying: letter.has_attempts_left(),
            message: letter.event,
            stream: Some(letter.stream),
            attempts: letter.attempts,
            error: letter.error,
            at: Some(letter.at),
            waiting: letter.parked,
            version: letter.attempts.into(),
            running: letter.is_retried,
            // Neither a pause nor a hold stops a table.
            held: !queue.is_table() && self.is_held(Pausable::Subscriber, queue.name()),
        }
    }

    /// Describes the dead send whose `record` was written at `offset`. That offset is the version of a dead send.
    async fn describe_send(
        self,
        name: &str,
        offset: Offset,
        record: SendRecord,
    ) -> Result<Letter, Fault> {
        let command = &record.command.name;
        let held = self.is_held(Pausable::Sends, command)
            || self.node.sends().is_held(name, command, record.incarnation).await?;
        let mut error = record.failures.last_error;
        self.node.0.context.error_texts.show(&mut error);
        Ok(Letter {
            id: LetterId::Send(name).to_string(),
            kind: LetterKind::Send,
            held,
            source: record.command.name.clone(),
            message: record.command.name,
            stream: None,
            attempts: record.failures.attempts,
            error,
            at: (record.dead_ms > 0).then(|| Timestamp::from_millis(record.dead_ms)),
            waiting: 0,
            version: offset.0,
            running: false,
            retrying: false,
        })
    }
}

/// The dead letters of `queue`. A subscriber that does not exist, for example since it was removed, has none.
///
/// The caller has confirmed the head of the journal, once for all queues.
async fn events_of(queue: &EventQueue<'_>) -> Result<Vec<DeadLetter>, Fault> {
    match queue.list_applied().await {
        Ok(letters) => Ok(letters),
        Err(fault) if fault.code() == FaultCode::InvalidMessage => Ok(Vec::new()),
        Err(fault) => {
            let source = queue.name();
            let message =
                format!("cannot read the dead letters of `{source}`: {}", fault.message());
            Err(Fault::new(fault.code(), message))
        }
    }
}

/// The highest rank that a dead letter of `queue` can have.
fn last_rank_of<'q>(queue: &EventQueue<'q>) -> Rank<'q> {
    let rank = if queue.is_table() { Rank::Table } else { Rank::Subscriber };
    rank(queue.name(), Offset(u64::MAX), u32::MAX)
}

fn id_of<'q>(queue: &EventQueue<'q>, letter: &DeadLetter) -> LetterId<'q> {
    let event = EventId { source: queue.name(), position: letter.position, index: letter.index };
    if queue.is_table() { LetterId::Table(event) } else { LetterId::Subscriber(event) }
}

/// The groups of a count, in the order of their first dead letters.
#[derive(Default)]
struct Groups {
    all: Vec<LetterGroup>,
    /// The index in `all` for each kind, source and cause.
    indexes: HashMap<String, usize>,
}

impl Groups {
    fn add(&mut self, letter: Letter) {
        let own_cause = letter.cause();
        let Letter { kind, source, at, waiting, .. } = letter;
        let source_key = format!("{}\0{source}", kind.as_str());
        let mut key = format!("{source_key}\0{own_cause}");
        let mut cause = Some(own_cause);
        if self.all.len() >= GROUPS_MAX && !self.indexes.contains_key(&key) {
            key = source_key;
            cause = None;
        }

        let index = *self.indexes.entry(key).or_insert(self.all.len());
        if index == self.all.len() {
            self.all.push(LetterGroup {
                kind,
                source,
                cause,
                count: 0,
                waiting: 0,
                first: at,
                last: at,
            });
        }
        let group = &mut self.all[index];
        group.count += 1;
        group.waiting += waiting;
        group.first = [group.first, at].into_iter().flatten().min();
        group.last = group.last.max(at);
    }
}
