//! Finds the dead letters of subscribers, tables and jobs.
//!
//! A page and a count both walk over the dead letters in the order of their [`Rank`].

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use catga_host::BoxFuture;
use catga_vocabulary::{Context, Fault, Offset, Timestamp};

use super::Letters;
use super::queue::{EventQueue, event_of};
use crate::base::dead_letter::id::{LetterId, Rank};
use crate::base::unknown_name::check_known;
use crate::command::lineage::Lineage;
use crate::jobs::stored::StoredJob;
use crate::jobs::{JobRecord, PREFIX};
use crate::scheduler::listing::{ITEMS_MAX, RecordScan, ScannedRecord};
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::recorded_subscribers;
use crate::{Letter, LetterKind, Listing, Pausable};

/// How many dead letters of a subscriber a walk has in memory.
const EVENTS_AT_ONCE: usize = 1000;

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
                    let send = StoredJob::read(journal, name).await?;
                    let Some(dead) = send.filter(|send| is_visible_dead_job(&send.record)) else {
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

            let first = EventPosition { offset: position.offset, index: event.index };
            let letters = queue.list(first, 1).await?;
            let found = letters.into_iter().find(|letter| letter.is_at(position, event.index));
            let Some(letter) = found else { return Ok(None) };
            let is_visible = self.is_visible_event(&letter).await?;
            Ok(is_visible.then_some(letter))
        })
    }

    /// False if the current call has a tenant, and the event of `letter` is not that tenant's.
    async fn is_visible_event(self, letter: &Letter) -> Result<bool, Fault> {
        let Some(tenant) = Context::current().tenant else { return Ok(true) };
        let Some(stream) = &letter.stream else { return Ok(false) };
        let node = &self.node.0;
        let offset = event_of(letter).offset;
        let page = node.context.journal.stream_page_before(stream, offset.next(), 1).await?;
        let Some(event) = page.events.first().filter(|event| event.meta.position.offset == offset)
        else {
            return Ok(false);
        };
        let event = node.commands.streams.tenants.with_owner(event).await?;
        Ok(event.meta.tenant.as_deref() == Some(&*tenant))
    }

    /// Gives `visit` each dead letter that passes the filters, from the rank `from` on.
    pub(super) fn walk<'w>(
        self,
        from: Option<Rank<'w>>,
        visit: Visitor<'w>,
    ) -> BoxFuture<'w, Result<(), Fault>>
    where
        'a: 'w,
    {
        Box::pin(async move {
            let journal = self.node.0.context.current_journal().await?;
            let part = self.cause.map(str::to_lowercase);
            let mut has_seen_source = from.is_some();
            let mut is_last = |letter: Letter| {
                has_seen_source = true;
                self.has_cause(&letter, part.as_deref()) && visit(letter).is_break()
            };

            // The journal also knows the subscribers that this node lacks.
            let subscribers = recorded_subscribers(journal).await?;
            let queues = self.queues(&subscribers);
            // If the source is a subscriber or a table, read the jobs only if a command has the same name. An unknown
            // source may be a command of another release.
            let is_queue_alone = !queues.is_empty()
                && self.source.is_some_and(|source| !self.node.sends().knows_command(source));
            for queue in queues {
                let mut next = queue.first_from(from);
                while let Some(first) = next {
                    let mut letters = queue.list(first, EVENTS_AT_ONCE + 1).await?;
                    next = letters.get(EVENTS_AT_ONCE).map(event_of);
                    letters.truncate(EVENTS_AT_ONCE);
                    for letter in letters {
                        let is_visible = self.is_visible_event(&letter).await?;
                        if is_visible && is_last(letter) {
                            return Ok(());
                        }
                    }
                }
            }

            if self.has_kind(LetterKind::Send) && !is_queue_alone {
                let first = if let Some(Rank::Send(name)) = from { name } else { "" };
                let mut sends = RecordScan::new(journal, PREFIX, first);
                while let Some(ScannedRecord { name, offset, record }) =
                    sends.next::<JobRecord>().await?
                {
                    let is_wanted =
                        is_visible_dead_job(&record) && self.has_source(&record.command.name);
                    if is_wanted && is_last(self.describe_send(&name, offset, record).await?) {
                        break;
                    }
                }
            }
            if has_seen_source { Ok(()) } else { self.check_source(&subscribers) }
        })
    }

    /// Fails if nothing has the name of the source. `recorded` are the subscribers with a cursor.
    fn check_source(self, recorded: &[String]) -> Result<(), Fault> {
        let Some(source) = self.source else { return Ok(()) };
        let node = &self.node.0;
        let mut names = BTreeSet::from_iter(recorded.iter().map(String::as_str));
        for subscription in node.subscriptions.all() {
            names.insert(subscription.name());
        }
        for (table, _) in node.tables.dead_letters() {
            names.insert(table);
        }
        for command in self.node.sends().commands() {
            names.insert(command);
        }
        check_known("subscriber, bridge, table or command", source, names.into_iter())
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
        // table that is being rebuilt would delay the whole list. A table that is asked for by name is worth the wait.
        let tables = node.0.tables.dead_letters();
        let failing = tables.filter(|(_, count)| *count > 0 || self.source.is_some());
        let tables = BTreeSet::<&str>::from_iter(failing.map(|(name, _)| name));
        queues.extend(tables.iter().filter_map(|name| EventQueue::of_table(node, name).ok()));

        queues.retain(|queue| self.has_source(queue.name()) && self.has_kind(queue.kind()));
        queues
    }

    fn has_kind(self, kind: LetterKind) -> bool {
        self.kinds.is_empty() || self.kinds.contains(&kind)
    }

    fn has_source(self, name: &str) -> bool {
        self.source.is_none_or(|source| source == name)
    }

    /// `part` is the text of [`with_cause`](Self::with_cause), in lower case.
    fn has_cause(self, letter: &Letter, part: Option<&str>) -> bool {
        self.whole_cause.is_none_or(|whole| letter.cause() == whole)
            && part.is_none_or(|part| letter.cause().to_lowercase().contains(part))
    }

    /// True if an operator has paused the work `name`, or this node holds its jobs.
    pub(super) fn is_held(self, kind: Pausable, name: &str) -> bool {
        self.node.0.context.supervisor.is_in_safe_mode()
            || self.node.0.commands.pauses.is_held()
            || self.node.0.commands.pauses.is_paused(kind, name)
    }

    /// Describes the dead job whose `record` was written at `offset`. That offset is the version of a dead job.
    async fn describe_send(
        self,
        name: &str,
        offset: Offset,
        record: JobRecord,
    ) -> Result<Letter, Fault> {
        let command = &record.command.name;
        let held = self.is_held(Pausable::Sends, command)
            || self.node.sends().is_held(&record, offset).await?;
        let mut error = record.failures.last_error;
        self.node.0.context.error_texts.show(&mut error);
        Ok(Letter {
            held,
            source: record.command.name.clone(),
            message: record.command.name,
            attempts: record.failures.attempts,
            error,
            at: (record.dead_ms > 0).then(|| Timestamp::from_millis(record.dead_ms)),
            version: offset.0,
            ..Letter::new(LetterId::Send(name))
        })
    }
}

/// True for a dead job, unless the current call has a tenant and the job is not that tenant's.
fn is_visible_dead_job(record: &JobRecord) -> bool {
    record.is_dead_letter()
        && Context::current()
            .tenant
            .is_none_or(|own| record.context.tenant.as_deref() == Some(&*own))
}
