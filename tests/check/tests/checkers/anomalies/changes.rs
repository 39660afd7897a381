//! Changes that insert an anomaly into a correct run.

use super::*;

/// Returns the first matching operation.
fn find(run: &mut RunData, is_it: impl Fn(&Operation) -> bool) -> Option<&mut Operation> {
    let number = run.history.operations().find(|it| is_it(it))?.number;
    run.history.get_mut(number)
}

fn is_create(operation: &Operation) -> bool {
    matches!(operation.action, Action::Create { .. }) && operation.shown().is_some()
}

fn is_cancel(operation: &Operation) -> bool {
    matches!(operation.action, Action::Cancel { .. }) && operation.shown().is_some()
}

fn reads(operation: &Operation, wanted: Level) -> bool {
    matches!(operation.action, Action::Get { level, .. } if level == wanted)
        && operation.is_answered()
}

fn shown(operation: &mut Operation) -> &mut ReturnedOrder {
    match &mut operation.outcome {
        Outcome::Ok(Reply::Order(shown)) => shown,
        other => unreachable!("{other:?}"),
    }
}

fn list<'a>(run: &'a mut RunData, order: &str) -> Option<(usize, &'a mut Vec<ReturnedOrder>)> {
    let has = |orders: &[ReturnedOrder]| orders.iter().position(|it| it.product_id == order);
    let list = find(
        run,
        |it| matches!(&it.outcome, Outcome::Ok(Reply::Orders(orders)) if has(orders).is_some()),
    )?;
    match &mut list.outcome {
        Outcome::Ok(Reply::Orders(orders)) => Some((has(orders)?, orders)),
        _ => None,
    }
}

fn record(run: &mut RunData, record: impl Fn(&[Record]) -> Record) {
    for journal in &mut run.journals {
        let mut record = record(&journal.records);
        record.offset = journal.records.len() as u64 + 1;
        journal.records.push(record);
    }
}

pub(super) fn lost_everywhere(run: &mut RunData) -> Option<()> {
    let created = find(run, is_create)?.clone();
    let at = created.position?.offset.0;
    for journal in &mut run.journals {
        let lost = journal.records.iter_mut().find(|record| record.offset == at)?;
        (lost.answered, lost.answer) = ("none".to_owned(), json!(null));
        lost.events.clear();
    }
    while let Some((at, orders)) = list(run, &created.order) {
        orders.remove(at);
    }
    Some(())
}

pub(super) fn lost_in_a_list(run: &mut RunData) -> Option<()> {
    let created = find(run, is_create)?.order.clone();
    let (at, orders) = list(run, &created)?;
    orders.remove(at);
    Some(())
}

pub(super) fn lost_cancellation(run: &mut RunData) -> Option<()> {
    let cancelled = find(run, is_cancel)?.order.clone();
    let (at, orders) = list(run, &cancelled)?;
    orders[at].status = Status::Created;
    Some(())
}

pub(super) fn uncalled_in_a_list(run: &mut RunData) -> Option<()> {
    let created = find(run, is_create)?.order.clone();
    let (at, orders) = list(run, &created)?;
    let order = ReturnedOrder { product_id: "unsent".to_owned(), ..orders[at].clone() };
    orders.push(ReturnedOrder { order_id: "id-x".to_owned(), ..order });
    Some(())
}

pub(super) fn doubled_in_a_list(run: &mut RunData) -> Option<()> {
    let created = find(run, is_create)?.order.clone();
    let (at, orders) = list(run, &created)?;
    let twin = ReturnedOrder { order_id: "id-x".to_owned(), ..orders[at].clone() };
    orders.push(twin);
    Some(())
}

fn again(run: &mut RunData, order: &str) {
    let order = order.to_owned();
    record(run, |records| {
        let first = records.iter().find(|it| it.events.iter().any(|event| event.stream == order));
        let mut twin = first.expect("it is there").clone();
        twin.events[0].stream = format!("{order} again");
        twin
    });
}

pub(super) fn doubled_in_the_journals(run: &mut RunData) -> Option<()> {
    let created = find(run, is_create)?.order.clone();
    again(run, &created);
    Some(())
}

pub(super) fn unknown_twice(run: &mut RunData) -> Option<()> {
    let recorded: Vec<_> = run.journals[0].records.iter().flat_map(|it| &it.events).collect();
    let recorded: Vec<_> = recorded.iter().map(|event| event.stream.clone()).collect();
    let unknown = find(run, |it| {
        matches!(it.action, Action::Create { .. })
            && it.outcome == Outcome::Unknown
            && recorded.contains(&it.order)
    });
    let order = unknown?.order.clone();
    again(run, &order);
    Some(())
}

pub(super) fn not_executed_and_recorded(run: &mut RunData) -> Option<()> {
    let operations: Vec<_> = run.history.operations().cloned().collect();
    let only = |it: &&Operation| {
        matches!(it.action, Action::Create { .. })
            && it.outcome == Outcome::NotExecuted
            && operations.iter().filter(|other| other.order == it.order).count() == 1
    };
    let order = operations.iter().find(only)?.order.clone();
    record(run, |records| {
        let mut twin = records.iter().find(|it| it.events.len() == 1).expect("some").clone();
        twin.events[0].stream = order.clone();
        twin.events[0].version = 1;
        twin.events[0].name = "order.created".to_owned();
        twin.events[0].data = json!({ "product_id": order });
        twin
    });
    Some(())
}

pub(super) fn uncalled_in_the_journals(run: &mut RunData) -> Option<()> {
    record(run, |records| {
        let mut twin = records[0].clone();
        twin.events[0].stream = "unsent".to_owned();
        twin.events[0].data = json!({ "product_id": "unsent" });
        twin
    });
    Some(())
}

pub(super) fn uncalled_rejection(run: &mut RunData) -> Option<()> {
    record(run, |records| Record {
        answered: "refusal".to_owned(),
        answer: json!({ "AlreadyCancelled": "unsent" }),
        events: Vec::new(),
        ..records[0].clone()
    });
    Some(())
}

pub(super) fn cancelled_twice(run: &mut RunData) -> Option<()> {
    let cancelled = find(run, is_cancel)?.clone();
    let rejected = find(run, |it| {
        it.order == cancelled.order
            && it.rejection().is_some_and(|why| why.code == Rejection::CANCELLED)
    });
    rejected?.outcome = cancelled.outcome;
    Some(())
}

pub(super) fn rejected_too_early(run: &mut RunData) -> Option<()> {
    // Choose the only cancellation of an order.
    let operations: Vec<_> = run.history.operations().cloned().collect();
    let alone = |it: &&Operation| {
        let cancels = |other: &&Operation| {
            other.order == it.order && matches!(other.action, Action::Cancel { .. })
        };
        is_cancel(it) && operations.iter().filter(cancels).count() == 1
    };
    let number = operations.iter().find(alone)?.number;
    let cancel = run.history.get_mut(number)?;
    let detail = format!("order {} is cancelled already", shown(cancel).order_id);
    cancel.outcome = Outcome::Rejected(Rejection { code: Rejection::CANCELLED.to_owned(), detail });
    Some(())
}

/// Returns a linearizable read that was sent after a cancellation of its order was acknowledged.
fn after_a_cancellation(run: &mut RunData) -> Option<(Operation, &mut Operation)> {
    let cancels: Vec<_> = run.history.operations().filter(|it| is_cancel(it)).cloned().collect();
    for cancel in cancels {
        let late = |it: &Operation| {
            it.order == cancel.order
                && it.invoked > cancel.returned
                && reads(it, Level::Linearizable)
        };
        let number = run.history.operations().find(|it| late(it)).map(|it| it.number);
        if let Some(number) = number {
            return Some((cancel, run.history.get_mut(number)?));
        }
    }
    None
}

pub(super) fn stale_content(run: &mut RunData) -> Option<()> {
    let (_, read) = after_a_cancellation(run)?;
    shown(read).status = Status::Created;
    Some(())
}

pub(super) fn stale_and_honest(run: &mut RunData) -> Option<()> {
    let (cancel, read) = after_a_cancellation(run)?;
    shown(read).status = Status::Created;
    read.position = Some(position(cancel.position?.offset.0 - 1));
    Some(())
}

pub(super) fn from_the_future(run: &mut RunData) -> Option<()> {
    let cancelled: Vec<_> = run
        .history
        .operations()
        .filter(|it| matches!(it.action, Action::Cancel { .. }))
        .map(|it| it.order.clone())
        .collect();
    let read = find(run, |it| reads(it, Level::Linearizable) && !cancelled.contains(&it.order))?;
    shown(read).status = Status::Cancelled;
    Some(())
}

/// Returns two sequential create commands without retries.
fn two(run: &RunData) -> Option<(Operation, Operation)> {
    let mut creates = run.history.operations().filter(|it| is_create(it) && it.key.is_none());
    let first = creates.next()?;
    let second = creates.find(|it| it.invoked > first.returned);
    Some((first.clone(), second?.clone()))
}

pub(super) fn positions_swapped(run: &mut RunData) -> Option<()> {
    let (first, second) = two(run)?;
    run.history.get_mut(first.number)?.position = second.position;
    run.history.get_mut(second.number)?.position = first.position;
    run.journals.clear();
    Some(())
}

pub(super) fn position_shared(run: &mut RunData) -> Option<()> {
    let (first, second) = two(run)?;
    run.history.get_mut(second.number)?.position = first.position;
    Some(())
}

pub(super) fn no_position(run: &mut RunData) -> Option<()> {
    find(run, is_create)?.position = None;
    Some(())
}

pub(super) fn another_incarnation(run: &mut RunData) -> Option<()> {
    let read = find(run, |it| reads(it, Level::Local))?;
    read.position = Some(Position { incarnation: 1, ..read.position? });
    Some(())
}

pub(super) fn answers_swapped(run: &mut RunData) -> Option<()> {
    let (first, second) = two(run)?;
    run.history.get_mut(first.number)?.outcome = second.outcome;
    run.history.get_mut(second.number)?.outcome = first.outcome;
    Some(())
}

pub(super) fn another_quantity(run: &mut RunData) -> Option<()> {
    shown(find(run, is_create)?).quantity += 1;
    Some(())
}

/// Returns an answered retry.
fn repeated(run: &mut RunData) -> Option<&mut Operation> {
    let operations: Vec<_> = run.history.operations().filter(|it| it.is_answered()).collect();
    let second = operations.iter().find(|it| {
        it.attempt > 1
            && it.shown().is_some()
            && operations.iter().any(|first| first.key == it.key && first.number < it.number)
    });
    let number = second?.number;
    run.history.get_mut(number)
}

pub(super) fn another_answer(run: &mut RunData) -> Option<()> {
    shown(repeated(run)?).created_at = "another time".to_owned();
    Some(())
}

pub(super) fn another_effect(run: &mut RunData) -> Option<()> {
    repeated(run)?.position = Some(position(9_999));
    Some(())
}

pub(super) fn another_payload(run: &mut RunData) -> Option<()> {
    match &mut repeated(run)?.action {
        Action::Create { quantity, .. } => *quantity += 1,
        Action::Cancel { reason, .. } => reason.push('!'),
        _ => return None,
    }
    Some(())
}

/// Returns two sequential reads of one order at one node.
fn two_reads(run: &RunData, status: Option<Status>) -> Option<(Operation, Operation)> {
    let reads: Vec<_> = run
        .history
        .operations()
        .filter(|it| matches!(it.action, Action::Get { .. }) && it.is_answered())
        .collect();
    let pair = |first: &&&Operation| {
        reads.iter().find(|second| {
            first.node == second.node
                && first.order == second.order
                && first.returned < second.invoked
                && first.shown().map(|shown| shown.status) == status
        })
    };
    let first = reads.iter().find(|first| status.is_some() && pair(first).is_some())?;
    Some(((*first).clone(), (*pair(&first)?).clone()))
}

pub(super) fn local_goes_back(run: &mut RunData) -> Option<()> {
    let (_, second) = two_reads(run, Some(Status::Cancelled))?;
    shown(run.history.get_mut(second.number)?).status = Status::Created;
    Some(())
}

pub(super) fn node_position_goes_back(run: &mut RunData) -> Option<()> {
    let (first, second) = two_reads(run, Some(Status::Created))?;
    run.history.get_mut(second.number)?.position = Some(position(first.position?.offset.0 - 1));
    Some(())
}

pub(super) fn token_without_effect(run: &mut RunData) -> Option<()> {
    let cancels: Vec<_> = run.history.operations().filter(|it| is_cancel(it)).cloned().collect();
    let read = find(run, |it| {
        let Action::Get { token: Some(token), .. } = it.action else { return false };
        let mut cancels = cancels.iter();
        it.shown().is_some()
            && cancels.any(|cancel| cancel.order == it.order && cancel.position <= Some(token))
    });
    shown(read?).status = Status::Created;
    Some(())
}

pub(super) fn token_ahead(run: &mut RunData) -> Option<()> {
    let read = find(run, |it| reads(it, Level::Session))?;
    let Action::Get { token, .. } = &mut read.action else { return None };
    *token = Some(position(read.position?.offset.0 + 1));
    Some(())
}

pub(super) fn journals_differ(run: &mut RunData) -> Option<()> {
    run.journals[1].records[3].at = "another time".to_owned();
    Some(())
}

pub(super) fn journal_short(run: &mut RunData) -> Option<()> {
    run.journals[2].records.pop().map(drop)
}

pub(super) fn journal_gap(run: &mut RunData) -> Option<()> {
    let middle = run.journals[0].records.len() / 2;
    run.journals.iter_mut().for_each(|journal| drop(journal.records.remove(middle)));
    Some(())
}
