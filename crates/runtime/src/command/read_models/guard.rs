//! Turns the reads of a handler with a `Tx` into the conditions of its effect.
//!
//! | the handler has read | the effect counts only if |
//! |---|---|
//! | the state of one stream | the stream has the same version |
//! | a list, a projection or a table | no event that the view folds is newer than what was read |
//! | such a view, and requires a tag that covers the read | no event with that tag is newer than what was read |
//!
//! For example, a projection has folded up to offset 97 when the handler reads it. An event of the projection at 98
//! then makes the handler run again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{
    Condition, Fault, FaultCode, NewEvent, NotedRead, Offset, Staged, StreamName, Tag, TxRead,
};

use super::declared_events::name_and_value;
use super::list_tags::ListTags;
use super::{AllViews, KnownView, Views};
use crate::command::Commands;

/// What a programmer can do about a handler whose guard has failed in each run.
pub(crate) const CONTENTION_REMEDY: &str = "If this is frequent, narrow the condition of what the handler reads with \
    `tx.require(tag)`, or read through `.unguarded()` where its decision does not depend on the read";

/// What the reads of one run of a handler have added to its transaction.
#[derive(Debug)]
pub(crate) struct Guards {
    /// The indexes of the added conditions. There may be none, since `tx.require` has narrowed them all.
    pub(crate) added: Range<usize>,
    /// The views that were read. After a conflict, the next run waits for them.
    pub(crate) views: Views,
    /// Each of those views had all effects up to this offset.
    pub(crate) read_upto: Offset,
}

/// Notes that the current handler is about to read `stream`. Call this before the read: if an event arrives between
/// the two, the handler only runs once more.
pub(crate) async fn note_stream(commands: &Commands, stream: &StreamName) -> Result<(), Fault> {
    let journal = &*commands.node.journal;
    // The read has all that is applied now, but perhaps not a later event that the history has already.
    let newest = journal.stream_page_before(stream, journal.applied().get().next(), 1).await?;
    let stream = stream.clone();
    let condition = match newest.events.first() {
        Some(event) => Condition::StreamAt { stream, version: event.meta.version },
        None => Condition::StreamAbsent { stream },
    };
    note_condition(commands, condition);
    Ok(())
}

/// The values that all aggregates of a list have, each after the name of its index.
type ListValues = [(&'static str, Vec<u8>)];

/// Notes a read of the journal by the current handler, which stays right while `condition` holds.
pub(crate) fn note_condition(commands: &Commands, condition: Condition) {
    TxRead::Journal { node: commands.views().node, condition }.note();
}

impl AllViews {
    /// Adds the conditions of `reads` to `staged`. `has_succeeded` is false if the transaction will record no events.
    ///
    /// If a read cannot be guarded, the transaction gets that fault. A fault of the handler itself then comes first.
    pub(crate) fn guard(
        &self,
        reads: &[NotedRead],
        has_succeeded: bool,
        staged: &mut Staged,
    ) -> Guards {
        if let Err(fault) = self.check_own_events(reads, &staged.events) {
            staged.fail(fault);
        }

        let required: BTreeSet<Tag> = required_tags(&staged.conditions).cloned().collect();
        let mut added = Vec::new();
        let mut oldest_reads = BTreeMap::<usize, Offset>::new();
        let mut lists = BTreeMap::<usize, Vec<&ListValues>>::new();
        for NotedRead { read, .. } in reads {
            if let TxRead::List { view, equal, .. } = read
                && view.node == self.node
            {
                lists.entry(view.number).or_default().push(equal);
            }
            match read {
                TxRead::View { view, offset } | TxRead::List { view, offset, .. }
                    if view.node == self.node =>
                {
                    let oldest = oldest_reads.entry(view.number).or_insert(*offset);
                    *oldest = Offset::min(*oldest, *offset);
                }
                TxRead::Journal { node, condition } if *node == self.node => {
                    added.push(condition.clone());
                }
                // No condition can refer to another journal.
                _ => {}
            }
        }

        let mut watermarks = Vec::new();
        for (&number, &after) in &oldest_reads {
            let view = &self.views[number];
            if view.flaw.get().is_some() {
                staged.fail(incomplete_view(&view.name));
            }
            watermarks.extend(view.folded.clone());
            extend_required(view, after, &mut staged.conditions);

            let recorded = if has_succeeded { &staged.events[..] } else { &[] };
            let names = match lists.get(&number) {
                Some(lists) if !required.is_empty() => {
                    not_narrowed_in_lists(view, lists, &required, recorded)
                }
                _ => view.events.not_narrowed(&required, recorded),
            };
            if !names.is_empty() {
                added.push(Condition::EventsQuiet { view: Arc::clone(&view.name), names, after });
            }
        }

        let first = staged.conditions.len();
        if !Failpoint::ReadsUnguarded.is_active() {
            staged.conditions.append(&mut added);
        }
        Guards {
            added: first..staged.conditions.len(),
            views: Views::new(watermarks),
            read_upto: oldest_reads.into_values().min().unwrap_or(Offset(u64::MAX)),
        }
    }

    /// True if an event of a view or of a declared aggregate may have `tag`.
    fn may_declare(&self, tag: &Tag) -> bool {
        let of_views = self.views.iter().map(|view| &view.events);
        of_views.chain(&self.aggregates).any(|events| events.may_declare(tag))
    }
}

/// The names of the events that the `required` tags do not guard for one of the `lists` of `view`. Each list is the
/// name of its index, and its values for `is`.
fn not_narrowed_in_lists(
    view: &KnownView,
    lists: &[&ListValues],
    required: &BTreeSet<Tag>,
    recorded: &[NewEvent],
) -> Arc<[Arc<str>]> {
    let tags = ListTags::new(required);
    let mut names = BTreeSet::new();
    for values in lists {
        let covering = values.iter().flat_map(|(index, equal)| tags.covering(index, equal));
        let left = view.events.not_narrowed(&covering.collect(), recorded);
        names.extend(left.iter().cloned());
    }
    names.into_iter().collect()
}

/// Makes each condition on a tag of `view` begin at the offset `read_at`, if it begins later.
fn extend_required(view: &KnownView, read_at: Offset, conditions: &mut [Condition]) {
    if Failpoint::GuardIgnoresViews.is_active() {
        return;
    }
    for condition in conditions {
        if let Condition::TagQuiet { tag, after } = condition
            && view.events.declare(tag)
        {
            *after = read_at.min(*after);
        }
    }
}

fn required_tags(conditions: &[Condition]) -> impl Iterator<Item = &Tag> {
    conditions.iter().filter_map(|condition| match condition {
        Condition::TagQuiet { tag, .. } => Some(tag),
        _ => None,
    })
}

/// Checks the tags that the handler has passed to `tx.require`, and returns true if there are any. Only the first
/// `own_conditions` of `staged` are the handler's.
///
/// # Errors
/// When the transaction has changes, and no event declares one of the tags, so that it would guard nothing.
#[inline]
pub(crate) fn check_required(
    commands: &Commands,
    staged: &Staged,
    own_conditions: usize,
) -> Result<bool, Fault> {
    let mut requires_tag = false;
    for condition in staged.conditions.iter().take(own_conditions) {
        if let Condition::TagQuiet { tag, .. } = condition {
            check_tag(commands, staged, tag)?;
            requires_tag = true;
        }
    }
    Ok(requires_tag)
}

fn check_tag(commands: &Commands, staged: &Staged, tag: &Tag) -> Result<(), Fault> {
    // Perhaps only the event that the handler records in other cases declares the tag. A rejection lacks that event.
    if staged.events.is_empty() && staged.sends.is_empty() {
        return Ok(());
    }

    let (name, _) = name_and_value(tag);
    let is_recorded = || staged.events.iter().any(|event| event.tags.contains(tag));
    if !commands.views().may_declare(tag) && !is_recorded() {
        return Err(Fault::internal(format!(
            "`tx.require` got a tag `{name}`, but no event of the program has a tag of that name and type; give \
             `Tag::new` the name and the value of a field in `#[event(tag = …)]`, or declare the aggregate of that \
             event with `.aggregate::<…>()` on the builder"
        )));
    }
    Ok(())
}

/// The fault of a handler with a `Tx` that reads a view which lacks events or may be wrong.
#[cold]
pub(crate) fn incomplete_view(view: &str) -> Fault {
    let message = format!(
        "`{view}` lacks events or may be wrong, so no condition can guard a decision by it; `/health` has the \
         reason. If the decision needs no guard, read through `.unguarded()`"
    );
    Fault::new(FaultCode::ProjectionQuarantined, message)
}
