//! Counts what a journal has besides its events, and what an export therefore leaves behind: open sagas, jobs,
//! cursors, idempotency keys and more.
//!
//! The count answers one request, so each scan has a limit. A count that reaches its limit is marked as partial.

use catga_engine::Lookup;
use catga_journal::{EffectSearch, Filter, Journal, KeptFrom};
use catga_vocabulary::{Fault, Offset, Position, StreamName, blind_index_id, person_record};

use super::Node;
use crate::base::context::check_incarnation;
use crate::base::error_texts::ANY_PERSON;
use crate::base::race::yield_now;
use crate::command::admission::call_context::owner_and_command;
use crate::command::streams::tenants;
use crate::history::event_lines::is_internal;
use crate::history::event_lines::left_behind::{Kind, LeftBehind, Tally};
use crate::subscribers::cursors::undelivered;
use crate::subscribers::recorded_subscribers;
use crate::{jobs, sagas};

/// The most records or events that one scan reads.
const SCANNED_MAX: usize = 100_000;

/// How many of the newest effects are searched for idempotency keys. Each is a read of its own.
const EFFECTS_MAX: u64 = 10_000;

/// How many records, events or effects are read before other tasks may run.
const PAGE: usize = 256;

/// A kind of thing that has one record each.
struct RecordKind {
    kind: Kind,
    prefix: String,
    /// Decides by the key without the prefix, and by the value, whether a record counts.
    counts: fn(&str, &[u8]) -> bool,
}

fn record_kinds() -> [RecordKind; 6] {
    // The key of a record with an empty name is the prefix of all such keys.
    let no_stream = StreamName::from_stored("");
    [
        RecordKind { kind: Kind::SENDS, prefix: jobs::PREFIX.into(), counts: |_, _| true },
        RecordKind { kind: Kind::OPEN_SAGAS, prefix: sagas::PREFIX.into(), counts: |_, _| true },
        RecordKind {
            kind: Kind::FORGOTTEN,
            prefix: KeptFrom::key(&no_stream).as_str().into(),
            counts: |stream, _| !stream.starts_with("catga."),
        },
        RecordKind {
            kind: Kind::TENANTS,
            prefix: tenants::OWNER_PREFIX.into(),
            // The lines of a stream with an owner name that owner.
            counts: |_, owner| owner.is_empty(),
        },
        // The record of an erased person is empty. An inbox stores the keys of failed messages as people too.
        RecordKind {
            kind: Kind::ERASED_PEOPLE,
            prefix: person_record("").as_str().into(),
            counts: |id, key| key.is_empty() && !id.starts_with("catga.") && id != ANY_PERSON,
        },
        // The key of a blind index is stored like that of a person.
        RecordKind {
            kind: Kind::BLIND_INDEXES,
            prefix: person_record(&blind_index_id("")).as_str().into(),
            counts: |_, _| true,
        },
    ]
}

/// Counts what an export lacks. If it has only the events before the position `end`, the later ones count too.
pub(crate) async fn count(node: &Node, end: Option<Position>) -> Result<Vec<LeftBehind>, Fault> {
    let journal = node.0.context.current_journal().await?;
    let mut tally = Tally::default();

    // A delivery may make a job, a job may begin a saga, and a saga records events. They are counted in that order.
    // So a transfer that ends during this count is found either as an open saga, or by its later events.
    count_subscribers(node, journal, &mut tally).await?;
    for records in &record_kinds() {
        count_records(journal, records, &mut tally).await?;
    }
    if let Some(end) = end {
        check_incarnation(journal, end)?;
        count_later_events(journal, end.offset, &mut tally).await?;
    }
    count_keys(journal, &mut tally).await?;

    for schedule in node.schedules().await? {
        tally.add(&Kind::SCHEDULES, 1, &schedule.name);
    }
    for pause in node.pauses().list().await? {
        tally.add(&Kind::PAUSES, 1, &pause.name);
    }
    for (importer, _) in node.exports().importers().await? {
        tally.add(&Kind::IMPORTERS, 1, &importer);
    }
    for import in node.0.applications.imports.iter().filter(|import| import.copy.is_some()) {
        tally.add(&Kind::COPIES, 1, &import.link.application);
    }
    Ok(tally.into_list())
}

async fn count_subscribers(
    node: &Node,
    journal: &dyn Journal,
    tally: &mut Tally,
) -> Result<(), Fault> {
    for subscription in node.0.subscriptions.all() {
        let due = undelivered::due_events(subscription, journal, SCANNED_MAX).await?;
        tally.add(&Kind::UNDELIVERED, due.count, due.subscriber);
        if due.is_partial {
            tally.mark_partial(&Kind::UNDELIVERED);
        }

        let kind = if subscription.is_inbox() {
            &Kind::INBOXES
        } else if subscription.takes_imported_events() {
            &Kind::REPEATING_SUBSCRIBERS
        } else {
            &Kind::CURSORS
        };
        tally.add(kind, 1, due.subscriber);
    }

    // This list also has the subscribers that only an earlier release had.
    for name in recorded_subscribers(journal).await? {
        tally.add(&Kind::UNDELIVERED, undelivered::failed_events(journal, &name).await?, &name);
    }
    Ok(())
}

async fn count_records(
    journal: &dyn Journal,
    records: &RecordKind,
    tally: &mut Tally,
) -> Result<(), Fault> {
    let RecordKind { kind, prefix, counts } = records;
    let mut from = prefix.clone();
    for _ in 0..SCANNED_MAX / PAGE {
        let page = journal.records(prefix, &from, PAGE).await?;
        for (key, head) in &page.records {
            let name = &key.as_str()[prefix.len()..];
            if counts(name, &head.value) {
                tally.add(kind, 1, name);
            }
        }
        let Some(next) = page.next else { return Ok(()) };
        from = next;
        yield_now().await;
    }
    tally.mark_partial(kind);
    Ok(())
}

/// Counts the program's events from the offset `end` on.
async fn count_later_events(
    journal: &dyn Journal,
    end: Offset,
    tally: &mut Tally,
) -> Result<(), Fault> {
    let head = journal.applied().get();
    let mut after = Offset(end.0.saturating_sub(1));
    for _ in 0..SCANNED_MAX / PAGE {
        if after >= head {
            return Ok(());
        }
        let page = journal.page(after, &Filter::All, PAGE).await?;
        for event in page.events.iter().filter(|event| !is_internal(event)) {
            tally.add(&Kind::LATER_EVENTS, 1, &event.name);
        }
        after = page.upto;
        yield_now().await;
    }
    tally.mark_partial(&Kind::LATER_EVENTS);
    Ok(())
}

/// Counts the idempotency keys that have not expired, with their commands as examples.
///
/// The index of the keys cannot be listed, so this takes the keys from the newest effects and looks each up.
async fn count_keys(journal: &dyn Journal, tally: &mut Tally) -> Result<(), Fault> {
    let head = journal.applied().get();
    let mut search = EffectSearch::between(Offset(head.0.saturating_sub(EFFECTS_MAX)), head);
    if search.after > Offset::ZERO {
        tally.mark_partial(&Kind::IDEMPOTENCY_KEYS);
    }

    let mut found_keys = 0;
    while !search.is_done() {
        let effect = journal.find_effect(&mut search).await?;
        if let Some(key) = effect.and_then(|effect| effect.key) {
            // The hash of the payload is unknown here, so a remembered key is normally reported as a mismatch.
            let any_hash = 0;
            let found = journal.lookup_key(&key, any_hash)?;
            if matches!(found, Lookup::Known { .. } | Lookup::PayloadMismatch) {
                found_keys += 1;
                let (_, command) = owner_and_command(&key);
                // The key of an inbox names no command. Its inbox is reported instead.
                if !command.is_empty() {
                    tally.add(&Kind::IDEMPOTENCY_KEYS, 1, command);
                }
            }
        }
        if search.examined.is_multiple_of(PAGE as u64) {
            yield_now().await;
        }
    }

    // The history of a journal without a disk has no keys. That journal can count its keys, but not name them.
    let in_memory = journal.keys();
    let unnamed = in_memory.count.saturating_sub(in_memory.expired + found_keys);
    tally.add(&Kind::IDEMPOTENCY_KEYS, unnamed as u64, "");
    Ok(())
}
