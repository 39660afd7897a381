//! Turns the `Tx` of a command or of a subscriber into the events, records and conditions of an effect.
//!
//! [`from_tx`] is the list of the rules that apply to every transaction, and a new rule belongs there. For example,
//! after `tx.append(…)` and `tx.send(…)` it checks that the stream may get the event, and adds the record of the job.
//!
//! - [`author`] declares what differs between a command and the delivery of an event to a subscriber.
//! - [`rules`] has the steps of `from_tx` that need more than a line or two.

mod author;
mod rules;

use std::mem::take;

use catga_vocabulary::{AggregateState, StreamName, Tx};

pub(crate) use self::author::{Author, HandlerRun};
use super::indexes::Indexes;
use crate::command::commit::Writes;
use crate::command::jobs::JobOrigin;
use crate::command::people::keys::people_added;
use crate::command::read_models::check_required;
use crate::command::streams::{boundary_writes, not_ended};

/// The part of an effect that comes from a transaction. The [`Author`] adds the rest, such as an answer or a cursor.
pub(crate) struct Draft {
    pub(crate) writes: Writes,
    /// True if the handler has called `tx.require`.
    pub(crate) requires_tag: bool,
    /// The aggregate state that each stream opened by the handler will have after the effect, where it is known.
    pub(crate) states: Vec<(StreamName, AggregateState)>,
}

/// Applies all rules to `tx`, whose handler has returned, and takes what the handler has staged.
///
/// The rules that may wait come first. Nothing is awaited after [`Author::prepare_sends`], and a command proposes the
/// draft in the same poll. So the later checks, such as whether other commands queue for a tag, still hold at the
/// proposal, and the large effect is never stored in a future. The futures of rare rules are boxed, so that a plain
/// command does not pay for their size.
pub(crate) async fn from_tx<A: Author>(
    tx: &Tx,
    run: &HandlerRun<'_>,
    author: &mut A,
) -> Result<Draft, A::Error> {
    let commands = run.commands;

    // Begun streams: some events may only continue a stream, so check that their streams exist.
    let continued = tx.take_continued_streams();
    if run.has_succeeded && !continued.is_empty() {
        Box::pin(rules::check_begun_in_time(run, &continued)).await?;
    }

    // Tenants: each stream that gets events must belong to the tenant for which the transaction acts.
    let context = tx.context();
    commands.node.check_tenant(context.tenant.as_deref())?;
    if run.has_succeeded && commands.node.has_tenants() {
        Box::pin(commands.streams.tenants.admit_writes(tx)).await?;
    }

    // Shards: a guard sees only the events of this shard, and the name of a job applies only here.
    if let Some(rule) = &commands.node.copied.of_shard {
        tx.with_staged(|staged| rule.admit_staged(staged))?;
    }

    // Index methods: a state for which one panics would make the lists of all callers fail.
    if run.has_succeeded && !tx.has_indexable_states() {
        Box::pin(rules::check_indexes_in_time(run, tx)).await?;
    }

    author.admit_tx(tx).await?;

    // Replaced jobs: a named job takes the place of the waiting job of that name. Look up the old job's cause (the
    // event or command that has led to it), which the new job records.
    let mut replaced = None;
    if run.has_succeeded && tx.has_named_sends() {
        replaced = Some(Box::pin(rules::find_replaced(run, tx, author)).await?);
    }

    // Guards: each state, list and read model that the handler has read adds a condition.
    let mut own_conditions = usize::MAX;
    if !run.reads.is_empty() {
        own_conditions = rules::add_guards(run, tx, author);
    }

    let is_follower = commands.balancer.is_balanced_follower();
    if is_follower {
        commands.releases.catalog.catch_up().await?;
    }

    author.prepare_sends(tx).await?;

    // No await may follow.
    let answer_bytes = author.encode_answer()?;
    let mut staged = tx.finish_in_place()?;

    if !run.has_succeeded {
        rules::discard_changes(&mut staged);
    }

    // Required tags: an event of the program must declare each.
    let requires_tag = check_required(commands, &staged, own_conditions)?;

    // Added tags: the leader may run a release that records an event without such a tag.
    if is_follower {
        commands.releases.catalog.widen_tag_conditions(&mut staged.conditions);
    }

    // Sizes: neither the answer nor an event may exceed the limit.
    let limit = commands.node.limits.answer_bytes;
    let event_bytes = staged.events.iter().map(|event| event.payload.len());
    let largest = event_bytes.fold(answer_bytes, usize::max);
    if largest > limit {
        return Err(author.too_large(largest, limit));
    }

    // Ended streams: a stream that gets events without a condition on its version must not have ended. `accept` notes
    // the stream or tag of each condition by index, to explain a later conflict. So a new rule that adds conditions
    // must come before `accept`.
    let appended = staged.appended_streams();
    author.accept(&staged, &appended, requires_tag)?;
    staged.conditions.extend(appended.iter().map(not_ended));

    // People: record the encryption key of each new person. This applies to a rejection too, since it may contain
    // personal data.
    let (added, records) = people_added(&staged.people);
    staged.events.extend(added);
    let events = take(&mut staged.events);
    let conditions = take(&mut staged.conditions);
    let mut writes = Writes { events, records, conditions };

    // Indexes: the first use of an index is recorded.
    if !staged.indexes.is_empty() {
        writes.records.extend(Indexes::records_for(&staged.indexes));
    }

    // Boundaries: the records for the streams that end or begin again.
    if !staged.boundaries.is_empty() {
        rules::join(boundary_writes(commands, &staged.boundaries), &mut writes);
    }

    // Jobs: the records that add and remove them.
    if !staged.sends.is_empty() {
        let origin = JobOrigin { context, ..author.send_origin(replaced.as_ref()) };
        rules::join(commands.send_writes(&staged.sends, &origin)?, &mut writes);
    }

    Ok(Draft { writes, requires_tag, states: take(&mut staged.states) })
}
